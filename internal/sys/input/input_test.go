package input

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"syscall"
	"testing"
)

func write(t *testing.T, text string) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "file")
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

func wantError(t *testing.T, what string, err error, want string) {
	t.Helper()
	if err == nil || !strings.Contains(err.Error(), want) {
		t.Errorf("%q: got %v, want an error with %q", what, err, want)
	}
}

func TestNoFileIsReadWithoutEnd(t *testing.T) {
	pipe := filepath.Join(t.TempDir(), "pipe")
	if err := syscall.Mkfifo(pipe, 0o600); err != nil {
		t.Fatal(err)
	}
	if data, err := ReadFile(write(t, strings.Repeat("x", MaxFileBytes))); err != nil || len(data) != MaxFileBytes {
		t.Errorf("the longest file: %d bytes, %v", len(data), err)
	}
	for path, want := range map[string]string{"/dev/zero": "longer than 1 MiB", t.TempDir(): "directory"} {
		_, err := ReadFile(path)
		wantError(t, path, err, want)
	}
	written := make(chan error, 1)
	go func() { written <- os.WriteFile(pipe, []byte("from a vault\n"), 0) }()
	if p, err := ReadPassword(pipe, ""); err != nil || p.Text != "from a vault" {
		t.Fatalf("from a pipe: %+v, %v", p, err)
	}
	if err := <-written; err != nil {
		t.Error(err)
	}
}

func TestTextIsWhatAnEditorShows(t *testing.T) {
	for data, want := range map[string]string{
		"":                                "",
		"a":                               "a",
		"\ufeffä\r\nb\rc\n":               "ä\nb\nc\n",
		"\xff\xfe\xe4\x00\r\x00\n\x00":    "ä\n",
		"\xfe\xff\xd8\x3d\xde\x00":        "😀",
		"Latin-1 \xe4":                    "Latin-1 \xe4",
		"\ufeffLatin-1 after a mark \xe4": "Latin-1 after a mark \xe4",
	} {
		if got, err := ReadText(write(t, data)); err != nil || got != want {
			t.Errorf("%q: got %q, %v", data, got, err)
		}
	}
}

func TestUTF16ThatWouldBeMisreadIsRefused(t *testing.T) {
	for data, want := range map[string]string{
		"p\x00w\x00":                  "UTF-16 without a byte order mark",
		"\x00p\x00w":                  "UTF-16 without a byte order mark",
		"\xff\xfep\x00\n\x00\x3d\xd8": "line 2 has half of a character",
		"\xff\xfep\x00w":              "line 1 has half of a character",
	} {
		_, err := ReadPassword(write(t, data), "")
		wantError(t, data, err, want)
	}
}

func TestPasswordIsWhatItsAuthorSees(t *testing.T) {
	for text, want := range map[string]Password{
		"p w\r\n":                  {Text: "p w"},
		"\ufeffpw\r\n":             {Text: "pw", Verbatim: "\ufeffpw"},
		"pw \n":                    {Text: "pw", Verbatim: "pw "},
		"\xff\xfep\x00w\x00\n\x00": {Text: "pw", Verbatim: "\xff\xfep\x00w\x00\n\x00"},
		"\xfe\xff\x00p\x00\xe4":    {Text: "pä", Verbatim: "\xfe\xff\x00p\x00\xe4"},
		"\x80\x00 random \xff":     {Text: "\x80\x00 random \xff"},
		"pw\r\n# for staging\r\n":  {Text: "pw\r\n# for staging", Flaw: errors.New("the password has more than one line")},
		" \n":                      {Text: " ", Flaw: errors.New("the password has only spaces or line ends")},
	} {
		if got, err := ReadPassword(write(t, text), "overridden"); err != nil || fmt.Sprintf("%q", got) != fmt.Sprintf("%q", want) {
			t.Errorf("%q: got %#v, %v", text, got, err)
		}
	}
	if got, err := ReadPassword("", "pw\n"); err != nil || got != (Password{Text: "pw", Verbatim: "pw\n"}) {
		t.Errorf("a variable: %#v, %v", got, err)
	}
	if got, _ := ReadPassword("", "\n"); got.Text == "" {
		t.Error("a variable with only a line end leaves the cluster without a password")
	}
	_, err := ReadPassword("", strings.Repeat("x", MaxValueBytes+1))
	wantError(t, "a long password", err, "64 KiB")
}

func TestPathIsUnderstoodOrRefused(t *testing.T) {
	t.Chdir(t.TempDir())
	t.Setenv("HOME", "/home/a")
	for text, want := range map[string]string{"~/d": "/home/a/d", "~": "/home/a", "d\n": "d", "a~b$": "a~b$", "": ""} {
		if got, err := Path(text); err != nil || got != want {
			t.Errorf("%q: got %q, %v", text, got, err)
		}
	}
	mistakes := map[string]string{"${STATE}/d": "not expanded", "/x/$HOME": "not expanded", "~b/d": "not expanded", `"d"`: "quotes", "s3://b/d": "URL"}
	for text, want := range mistakes {
		_, err := Path(text)
		wantError(t, text, err, want)
	}
	for _, text := range []string{"~/d", "d\n", "${STATE}/d"} {
		if err := os.MkdirAll(text, 0o700); err != nil {
			t.Fatal(err)
		}
		if got, err := Path(text); err != nil || got != text {
			t.Errorf("a node loses the data that it has in %q: got %q, %v", text, got, err)
		}
	}
}

func TestAddressesAsOtherProgramsTakeThem(t *testing.T) {
	for text, want := range map[string]Target{
		"db":                          {Addrs: []string{"db:7379"}},
		"a:1,\n b, ::1 [::2] [::3]:4": {Addrs: []string{"a:1", "b:7379", "[::1]:7379", "[::2]:7379", "[::3]:4"}},
		"redis://:p@ss@db/0":          {Addrs: []string{"db:7379"}, Password: "p@ss"},
		"redis://a/15,redis://b":      {Addrs: []string{"a:7379", "b:7379"}, Database: 15},
		"REDISS://app:a%2Cb@a:1,b":    {Addrs: []string{"a:1", "b:7379"}, User: "app", Password: "a,b", TLS: true},
	} {
		if got, err := ParseTarget(text); err != nil || !reflect.DeepEqual(got, want) {
			t.Errorf("%q: got %+v, %v", text, got, err)
		}
	}
	for text, want := range map[string]string{
		"": "at least one", "7379": "host:port", "::1:7379": "host:port", "a:0": "needs a host and a port", "${HOST}:1": "not expanded",
		"http://a": "redis://", "redis://a/16": "/0 to /15", "redis://a,redis://b/1": "database of the first", "redis://a/1,redis://b/0": "database of the first", "redis://a?db=1": "no options", "redis://a,rediss://b": "scheme",
	} {
		_, err := ParseTarget(text)
		wantError(t, text, err, want)
	}
}

func TestNoMessageHasThePasswordOfAnAddress(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	noise := func() (text string) {
		const special = ",/:@#?% []\n1a"
		for range random.IntN(3) {
			text += string(special[random.IntN(len(special))])
		}
		return text
	}
	for range 5000 {
		password := noise() + "hunter" + noise() + "hunter" + noise()
		for _, form := range []string{"redis://u:*@h:x", "redis://u:*", "u:*@h", "h:1,password=*", "a:1,rediss://h?password=*"} {
			text := strings.Replace(form, "*", password, 1)
			if _, err := ParseTarget(text); err != nil && strings.Contains(err.Error()+Quote(text), "hunter") {
				t.Fatalf("%q: %s: %v", text, Quote(text), err)
			}
		}
	}
}

func TestCommentAfterAnEmptyValueIsNoValue(t *testing.T) {
	env, err := parseEnv("f", "RAFTCASK_USER= # the default")
	if got := env.file["RAFTCASK_USER"].value; err != nil || got != "" {
		t.Errorf("got %q, %v", got, err)
	}
}

func TestClientFileIsReadAsAShellWould(t *testing.T) {
	for _, text := range []string{
		"RAFTCASK_ADDR = a:1", "export RAFTCASK_ADDR=a:1\n", "\ufeffRAFTCASK_ADDR=a:1\r\n", "# x\rRAFTCASK_ADDR='a:1' # y", "RAFTCASK_ADDR=a:1 # z",
	} {
		if env, err := parseEnv("f", Decode([]byte(text))); err != nil || env.file["RAFTCASK_ADDR"].value != "a:1" {
			t.Errorf("%q: got %+v, %v", text, env, err)
		}
	}
	for text, want := range map[string]Password{`"a\"b"`: {Text: `a"b`, Verbatim: `"a\"b"`}, `a #b`: {Text: "a #b"}, `'a `: {Text: "'a"}} {
		env, _ := parseEnv("f", "RAFTCASK_PASSWORD="+text)
		if got, err := env.Password(""); err != nil || got != want {
			t.Errorf("%s: got %#v, %v", text, got, err)
		}
	}
}

func TestNoLineOfTheClientFileIsIgnored(t *testing.T) {
	for text, want := range map[string]string{
		"\nRAFTCASK_ADDRS=a":                 "line 2: unknown name RAFTCASK_ADDRS: did you mean RAFTCASK_ADDR?",
		"RAFTCASK_HOST=a":                    "use one of RAFTCASK_ADDR, RAFTCASK_USER",
		"RAFTCASK_addr=a":                    "RAFTCASK_ADDR?",
		"RAFTCASK_PASWORD=hunter":            "RAFTCASK_PASSWORD?",
		"RAFTCASK_TLS_CAFILE=a":              "RAFTCASK_TLS_CA?",
		"RAFTCASK_DATA=a":                    "line 1: RAFTCASK_DATA is no setting of a client",
		"RAFTCASK_ADDR=a\n\nRAFTCASK_ADDR=b": "line 3 gives RAFTCASK_ADDR another value than line 1",
		"hunter":                             "line 1 is not",
	} {
		_, err := parseEnv("f", text)
		wantError(t, text, err, want)
	}
	if _, err := parseEnv("f", "RAFTCASK_ADDR=a\nexport RAFTCASK_ADDR='a'"); err != nil {
		t.Errorf("the same value twice: %v", err)
	}
}
