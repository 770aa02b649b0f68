package machine

import "testing"

func TestCommandCanBePastedIntoAShell(t *testing.T) {
	got := command([]string{"/tmp/go-build/exe/cold", "-etcd", "../bin/etcd", "-only", "etcd's API|GET"})
	if want := `go run ./cold -etcd ../bin/etcd -only 'etcd'\''s API|GET'`; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}
