#!/bin/sh
# Runs a command for which Podman has its own storage, settings, cgroups and process table,
# and removes all of them when the command exits. Usage: podman-sandbox.sh COMMAND...
set -eu

fail() { echo "podman-sandbox: $*" >&2; exit 1; }

# Prints the mount point, type and options of each cgroup hierarchy.
hierarchies() { findmnt -rn -t cgroup,cgroup2 -o TARGET,FSTYPE,FS-OPTIONS; }

# Makes a cgroup in each hierarchy and lists them in $work/cgroups. With version 1 it lies below the
# caller's, whose limits then hold. Version 2 gives no controllers to the children of a group in use.
make_cgroups() {
    hierarchies | while read -r target type options; do
        parent=$target$(awk -F: -v options=",$options," 'index(options, "," $2 ",") {print $3}' /proc/self/cgroup)
        group=$parent/${work##*/}
        mkdir "$group" || fail "cannot make a cgroup in $parent; the containers need writable cgroups"
        echo "$group" >>"$work/cgroups"
        if [ "$type" = cgroup ] && [ -f "$group/cpuset.cpus" ]; then
            for file in cpuset.cpus cpuset.mems; do cat "$parent/$file" >"$group/$file"; done
        fi
    done
    [ -s "$work/cgroups" ] || fail "no cgroups are mounted; the containers need them"
}

clean_up() {
    while read -r group; do find "$group" -depth -type d -delete; done <"$work/cgroups"
    rm -rf --one-file-system "$work"
}

# In the cgroup namespace, a new mount shows only the sandbox's group.
mount_private() {
    hierarchies | while read -r target type options; do
        umount "$target"
        mount -t "$type" -o "$options" cgroup "$target"
        if [ "$type" = cgroup2 ]; then
            mkdir "$target/command"
            echo $$ >"$target/command/cgroup.procs"
        fi
    done
    # resolv.conf may be a link into /run.
    resolver=$(realpath /etc/resolv.conf)
    cp "$resolver" "$work/resolv.conf"
    mount -t tmpfs tmpfs /run
    mount -t tmpfs tmpfs /dev/shm
    [ -f "$resolver" ] || install -D -m 644 "$work/resolv.conf" "$resolver"
    mkdir -p "$work/storage" "$work/etc" "$work/tmp" /var/lib/containers
    mount --bind "$work/storage" /var/lib/containers
    cp /etc/containers/policy.json "$work/etc/"
    mount --bind "$work/etc" /etc/containers
}

# Nothing here needs systemd. Podman's default ulimits may exceed the hard limits.
configure() {
    files=$(prlimit --nofile --raw --noheadings -o HARD)
    processes=$(prlimit --nproc --raw --noheadings -o HARD | sed s/unlimited/-1/)
    cat >"$work/etc/containers.conf" <<END
[containers]
default_ulimits = ["nofile=$files:$files", "nproc=$processes:$processes"]
log_driver = "k8s-file"
[engine]
runtime = "runc"
cgroup_manager = "cgroupfs"
events_logger = "file"
image_copy_tmp_dir = "$work/tmp"
[network]
network_backend = "netavark"
END
    cat >"$work/etc/storage.conf" <<END
[storage]
driver = "overlay"
graphroot = "/var/lib/containers/storage"
runroot = "/run/containers/storage"
END
}

# The script calls itself as process 1 of new namespaces, and again once it has joined the cgroups.
case $$:${1:-} in
1:--join)
    shift
    while read -r group; do echo $$ >"$group/cgroup.procs"; done <"$KEELSTATE_SANDBOX/cgroups"
    exec unshare --cgroup "$0" --run "$@"
    ;;
1:--run)
    shift
    work=$KEELSTATE_SANDBOX
    mount_private
    configure
    TMPDIR=$work/tmp exec catatonit -- "$@"
    ;;
*)
    [ "$(id -u)" -eq 0 ] || fail "namespaces and cgroups need root"
    work=$(mktemp -d -t keelstate-podman.XXXXXX)
    : >"$work/cgroups"
    trap clean_up EXIT
    trap 'exit 130' HUP INT QUIT TERM
    make_cgroups
    KEELSTATE_SANDBOX=$work unshare --pid --kill-child --mount-proc "$0" --join "$@"
    ;;
esac
