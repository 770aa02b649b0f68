package releases

import (
	"archive/zip"
	"bytes"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// go get downloads every file of the module, except the folders that have a go.mod of their own.
func TestModuleIsASmallDownload(t *testing.T) {
	if testing.Short() {
		t.Skip("needs git")
	}
	const maxBytes = 7_000_000
	listed, err := exec.CommandContext(t.Context(), "git", "-C", checkout, "ls-files", "-z").Output()
	must(t, err)
	names := strings.Split(strings.TrimSuffix(string(listed), "\x00"), "\x00")
	var otherModules []string
	for _, name := range names {
		if folder, file := path.Split(name); file == "go.mod" && folder != "" {
			otherModules = append(otherModules, folder)
		}
	}
	var archive bytes.Buffer
	files := zip.NewWriter(&archive)
	for _, name := range names {
		if slices.ContainsFunc(otherModules, func(folder string) bool { return strings.HasPrefix(name, folder) }) {
			continue
		}
		data, err := os.ReadFile(filepath.Join(checkout, name))
		must(t, err)
		file, err := files.Create("github.com/raftcask/raftcask@v0.0.0/" + name)
		must(t, err)
		_, err = file.Write(data)
		must(t, err)
	}
	must(t, files.Close())
	t.Logf("the archive has %d bytes", archive.Len())
	if archive.Len() > maxBytes {
		t.Errorf("it may have %d bytes: put a go.mod into the folder of large test data", maxBytes)
	}
}
