package main

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/spf13/cobra"

	"github.com/keelstate/keelstate/internal/net/certs"
)

func (a *app) certsRevoke() *cobra.Command {
	var serial string
	c := &cobra.Command{
		Use: "revoke [NAME]", Short: "Refuse every certificate of a name, or one serial number", Args: cobra.MaximumNArgs(1),
		Long: `Adds a line to revoked.txt in the CA's directory. Copy that file into the certificate
directory of every node; each applies it within a second, to open connections too.
To undo a revocation, remove its line and copy the file again.`,
		Example: "  keelctl certs revoke billing\n  keelctl certs revoke --serial 5F3A09C1",
		RunE: func(cmd *cobra.Command, args []string) error {
			dir, name := a.caDir(cmd), append(args, "")[0]
			if (name == "") == (serial == "") {
				return usage(errors.New("give either NAME or --serial"))
			}
			if _, err := os.Stat(filepath.Join(dir, certs.CAFile)); err != nil {
				return usage(fmt.Errorf("%w; set --certs-dir to the CA's directory", err))
			}
			// A list that began in a node's or client's directory would replace the CA's when copied.
			if _, err := os.Stat(filepath.Join(dir, certs.CertFile)); err == nil {
				return usage(fmt.Errorf("%s belongs to a node or client; set --certs-dir to the CA's directory", dir))
			}
			entry, err := certs.Revoke(dir, name, serial)
			if errors.Is(err, fs.ErrInvalid) {
				return usage(fmt.Errorf("--serial: %.80q is not a hexadecimal number, as from openssl x509 -serial", serial))
			} else if err != nil {
				return err
			}
			if _, err := os.Stat(filepath.Join(dir, name, certs.CertFile)); name != "" && err != nil {
				a.prose("note: %s has no certificate directory %q; check the spelling", dir, name)
			}
			file := filepath.Join(dir, certs.RevokedFile)
			a.prose("Nothing is refused until you copy %s into the certificate directory of every node. "+
				"If you revoked a node, the clients need the file too.", file)
			return a.printDone("Revocation", record{{Name: "revoked", Value: entry}, {Name: "file", Value: file}})
		},
	}
	c.Flags().StringVar(&serial, "serial", "", "serial number in hexadecimal, as printed when the certificate was issued")
	return c
}
