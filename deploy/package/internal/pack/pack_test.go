package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestModuleWithoutALicenseStopsTheRelease(t *testing.T) {
	m := module{Path: "example.com/m", Dir: t.TempDir(), folders: map[string]bool{".": true}}
	for _, name := range []string{"license.go", "LICENSE.md", "NOTICE"} {
		if err := os.WriteFile(filepath.Join(m.Dir, name), []byte("text of "+name), 0o600); err != nil {
			t.Fatal(err)
		}
		text, err := m.legalText()
		if legal := name != "license.go"; strings.Contains(text, "text of "+name) != legal || (err == nil) != legal {
			t.Errorf("with %s: %q, %v", name, text, err)
		}
	}
}

func TestReleasedImageIgnoresNoInstruction(t *testing.T) {
	for _, file := range []string{"FROM debian", "RUN true", "CMD serve", "ENV A=1\nENV B=2", "COPY missing /", "COPY oci.go /src/", `HEALTHCHECK --retries=3 CMD ["x"]`} {
		if _, err := buildImage(file, "."); err == nil {
			t.Errorf("%q is accepted", file)
		}
	}
}
