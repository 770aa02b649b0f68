package checklist

import (
	"os"
	"strings"
	"testing"
)

func TestClusterIsTheOneThatTheManualRecommends(t *testing.T) {
	for page, want := range map[string]string{
		"users.md":         "~app:* " + rights + "`",
		"first-cluster.md": "-name prime256v1",
	} {
		text, err := os.ReadFile("../../../docs/" + page)
		if err != nil {
			t.Fatal(err)
		}
		if !strings.Contains(string(text), want) {
			t.Errorf("%s lacks %s", page, want)
		}
	}
}
