package seal

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"filippo.io/age"
)

func TestKeysAreReadAsPeopleSaveThem(t *testing.T) {
	key, err := age.GenerateX25519Identity()
	if err != nil {
		t.Fatal(err)
	}
	save := func(text string) []string {
		path := filepath.Join(t.TempDir(), "key.txt")
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		return []string{path}
	}
	for name, form := range map[string]func(string) string{
		"spaces": func(key string) string { return " # created today\n\t" + key + " \n  \n" },
		"quotes": func(key string) string { return `"` + key + "\" \r\n" },
		"BOM":    func(key string) string { return "\ufeff" + key },
		"UTF-16": func(key string) string { return "\xff\xfe" + strings.ReplaceAll(key+"\r\n", "", "\x00")[1:] },
	} {
		to, err := ParseRecipients(save(form(key.Recipient().String())))
		with, withErr := ReadIdentities(save(form(key.String())))
		if err := errors.Join(err, withErr); err != nil {
			t.Fatalf("%s: %v", name, err)
		}
		sealed, _, _ := to.Seal([]byte("text"), nil)
		if plain, err := with.Open(sealed, 4); string(plain) != "text" || to.Fingerprint() == "" {
			t.Errorf("%s: got %q, %v", name, plain, err)
		}
	}
	_, err = ReadIdentities(save("# cut off\n" + key.String()[:40] + "\n"))
	if said := fmt.Sprint(err); !strings.Contains(said, "line 2") || strings.Contains(said, key.String()[20:40]) {
		t.Errorf("a key that is cut off gives: %s", said)
	}
}
