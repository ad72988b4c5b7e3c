package main

import (
	"strings"
	"testing"
)

func TestVersionCommandAgreesWithFlag(t *testing.T) {
	_, flag, _ := here(nil, "--version")
	_, command, _ := here(nil, "version")
	if first, _, _ := strings.Cut(command, "\n"); first+"\n" != flag {
		t.Errorf("version prints %q, --version prints %q", first, flag)
	}
}
