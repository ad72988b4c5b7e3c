//go:build packages && live

package packaging

import (
	"flag"
	"strconv"
	"strings"
	"testing"
)

var (
	debFlag    = flag.String("deb", "", "the package to test (default: built from HEAD)")
	oldDebFlag = flag.String("old-deb", "", "the package to upgrade from (default: the same, with a lower version)")
)

const aptInstall = "DEBIAN_FRONTEND=noninteractive apt-get install -y -o Dpkg::Options::=--force-confold "

// unit is the packaged service in a virtual machine.
type unit struct {
	*guest
	keyspaces []string // each holds the result of one flights job
}

func TestKillUnderSystemd(t *testing.T) {
	oldDeb, newDeb := *oldDebFlag, *debFlag
	if newDeb == "" {
		newDeb = built(t, "clone/dist/*.deb")
	}
	if oldDeb == "" {
		oldDeb = t.TempDir() + "/old.deb"
		run(t, "sh", "-ec", `dpkg-deb --raw-extract "$1" "$2.files"
			sed -i 's/^Version: .*/&~old/' "$2.files/DEBIAN/control"
			dpkg-deb -Znone --build "$2.files" "$2"`, "sh", newDeb, oldDeb)
	}
	u := &unit{guest: newGuest(t, oldDeb, newDeb)}
	u.boot(t)
	equal(t, "the list of network devices", u.sh(t, "ls /sys/class/net"), "lo")
	defer func() {
		if t.Failed() && u.qemu.Running() {
			t.Log(u.sh(t, "journalctl -u keelstate -n 60"))
		}
	}()

	step(t, "the package installs", u.install)
	step(t, "a killed node restarts", func(t *testing.T) { u.crash(t, "KILL") })
	step(t, "an upgrade leaves the node running", u.upgrade)
	step(t, "a reboot stops and starts the node", func(t *testing.T) {
		u.write(t, "upgraded")
		u.reboot(t)
		u.readBack(t)
		contains(t, u.sh(t, "journalctl -u keelstate -b -1 -n 6"), "msg=stopped", "Deactivated successfully")
	})
	step(t, "a killed machine keeps its writes", func(t *testing.T) {
		u.write(t, "rebooted")
		u.qemu.Kill()
		u.boot(t)
		u.readBack(t)
	})
	step(t, "an aborted node restarts", func(t *testing.T) { u.crash(t, "ABRT") })
	step(t, "the node stops in time", func(t *testing.T) {
		u.sh(t, "systemctl stop keelstate")
		equal(t, "the result", u.show(t, "Result")+" "+u.show(t, "ExecMainStatus"), "success 0")
	})
	step(t, "bad settings and lost data cause no restart", u.failForGood)
	step(t, "a purge keeps the data", u.purge)
	step(t, "the sandbox allows TLS and backups", u.useSandbox)
}

func (u *unit) show(t *testing.T, property string) string {
	t.Helper()
	return u.sh(t, "systemctl show keelstate --value --property="+property)
}

func (u *unit) flights(t *testing.T, args string) {
	t.Helper()
	u.sh(t, "flights --report=- "+args+" | cmp - /usr/share/keelstate/flights/flights-20k-expected.csv")
}

func (u *unit) write(t *testing.T, keyspace string) {
	t.Helper()
	u.flights(t, flightsInput("/usr")+" --keyspace="+keyspace)
	u.keyspaces = append(u.keyspaces, keyspace)
}

func (u *unit) readBack(t *testing.T, flags ...string) {
	t.Helper()
	u.sh(t, "keelctl cluster status --wait=5m "+strings.Join(flags, " "))
	for _, keyspace := range u.keyspaces {
		u.flights(t, "--keyspace="+keyspace+" "+strings.Join(flags, " "))
	}
}

// install follows docs/install.md.
func (u *unit) install(t *testing.T) {
	contains(t, u.sh(t, aptInstall+"./old.deb"), "systemctl enable --now keelstate")
	equal(t, "the new unit", u.show(t, "ActiveState"), "inactive")
	u.sh(t, `sed -i 's/^memory: .*/memory: 768MiB/' /etc/keelstate/node.yaml
		systemctl enable --now keelstate
		keelctl cluster init --nodes n1=127.0.0.1:7411 --timeout=5m`)
	u.write(t, "installed")
	equal(t, "the state directory", u.sh(t, "stat -c '%U %a' /var/lib/keelstate"), "keelstate 750")
}

func (u *unit) crash(t *testing.T, signal string) {
	restarts, err := strconv.Atoi(u.show(t, "NRestarts"))
	check(t, err)
	u.sh(t, "systemctl kill --signal="+signal+" keelstate")
	eventually(t, "systemd has seen the exit", func() bool {
		return u.show(t, "NRestarts") != strconv.Itoa(restarts) || u.show(t, "ActiveState") == "failed"
	})
	equal(t, "the restart count", u.show(t, "NRestarts"), strconv.Itoa(restarts+1))
	u.readBack(t)
}

// upgrade follows docs/upgrades.md.
func (u *unit) upgrade(t *testing.T) {
	pid := u.show(t, "MainPID")
	contains(t, u.sh(t, aptInstall+"./new.deb"), "systemctl restart keelstate")
	equal(t, "the running program", u.sh(t, "readlink /proc/"+pid+"/exe"), "/usr/bin/keelstate-node (deleted)")
	equal(t, "the need for a reload", u.show(t, "NeedDaemonReload"), "no")
	contains(t, u.sh(t, "cat /etc/keelstate/node.yaml"), "memory: 768MiB")
	u.readBack(t)

	u.sh(t, "systemctl restart keelstate")
	u.readBack(t)
	version := u.sh(t, "dpkg-deb --field new.deb Version | tr '~' -")
	contains(t, u.sh(t, "keelctl cluster upgrade finalize --yes --timeout=5m --output=json"),
		`"finalized": true`, `"build": "v`+version+`"`)
}

func (u *unit) failForGood(t *testing.T) {
	awaitExit := func(code string) {
		t.Helper()
		eventually(t, "the node has exited", func() bool { return u.show(t, "MainPID") == "0" })
		equal(t, "the unit", u.show(t, "SubState")+" "+u.show(t, "ExecMainStatus"), "failed "+code)
	}
	u.sh(t, "echo KEELSTATE_MEMORY=plenty >/etc/keelstate/environment; systemctl start keelstate")
	awaitExit("2")
	u.sh(t, "rm /etc/keelstate/environment; systemctl start keelstate")
	u.readBack(t)

	u.sh(t, "mv /var/lib/keelstate/{data,moved}")
	awaitExit("70")
	u.sh(t, "mv -T /var/lib/keelstate/{moved,data}; systemctl start keelstate")
	u.readBack(t)
}

func (u *unit) purge(t *testing.T) {
	u.sh(t, "apt-get remove -y keelstate; test ! -e /proc/"+u.show(t, "MainPID")+`
		test ! -L /etc/systemd/system/multi-user.target.wants/keelstate.service
		test -f /etc/keelstate/node.yaml
		apt-get purge -y keelstate
		test ! -e /etc/keelstate/node.yaml`)
	u.sh(t, aptInstall+"./new.deb; systemctl enable --now keelstate")
	u.readBack(t)
}

// useSandbox moves the data to /srv, and turns on TLS and an object store.
func (u *unit) useSandbox(t *testing.T) {
	const admin = "--certs-dir=certs/root"
	u.sh(t, `systemctl stop keelstate
		keelctl certs init
		keelctl certs node n1
		keelctl certs client root --admin
		cp -R certs/n1 /etc/keelstate/certs
		chown -R keelstate: /etc/keelstate/certs
		install -d -o keelstate /srv/keelstate /mnt/backups
		mv /var/lib/keelstate/data /srv/keelstate/
		sed -i 's|^#certs-dir|certs-dir|; s|/var/lib/|/srv/|' /etc/keelstate/node.yaml
		(umask 077; echo KEELSTATE_OBJECT_STORE=file:///mnt/backups >/etc/keelstate/environment)
		systemctl start keelstate`)
	u.readBack(t, admin)
	contains(t, u.sh(t, "keelctl checkpoint create --timeout=5m "+admin), "file:///mnt/backups/")
	u.sh(t, "keelctl checkpoint verify 1 --timeout=5m "+admin)

	pid := u.show(t, "MainPID")
	contains(t, u.sh(t, "cat /proc/"+pid+"/status"), "Uid:\t"+u.sh(t, "id -u keelstate")+"\t", "NoNewPrivs:\t1")
	contains(t, u.sh(t, "prlimit --nofile --pid="+pid), "524288")
	for _, dir := range []string{"/home", "/etc", "/usr"} {
		contains(t, u.sh(t, "! touch /proc/"+pid+"/root"+dir+"/probe"), "Read-only file system")
	}
}
