package lint

import (
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// The packages hold what build/manual.sh copies.
func TestEveryLinkOfTheShippedManualWorks(t *testing.T) {
	out := t.TempDir()
	if said, err := exec.Command("../../build/manual.sh", out).CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, said)
	}
	code, link := regexp.MustCompile("(?s)```.*?```|`[^`\n]*`"), regexp.MustCompile(`\]\(([^)#:]+)[)#]`)
	links := 0
	err := fs.WalkDir(os.DirFS(out), ".", func(page string, _ fs.DirEntry, err error) error {
		if err != nil || !strings.HasSuffix(page, ".md") {
			return err
		}
		text, err := os.ReadFile(filepath.Join(out, page))
		for _, m := range link.FindAllStringSubmatch(code.ReplaceAllString(string(text), ""), -1) {
			links++
			if _, err := os.Stat(filepath.Join(out, filepath.Dir(page), m[1])); err != nil {
				t.Errorf("%s links to %s, which is not shipped", page, m[1])
			}
		}
		return err
	})
	if err != nil || links < 500 {
		t.Errorf("%d links were checked: %v", links, err)
	}
}
