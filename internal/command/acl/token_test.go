package acl

import (
	"bytes"
	"testing"
)

func TestNoteOfAnEditLetsNobodyIn(t *testing.T) {
	users, err := Parse(New("stored").WithGiven("given").Text())
	if err != nil {
		t.Fatal(err)
	}
	user := users.Find(Default)
	if !users.WasGiven("given") || users.WasGiven("stored") || user.Accepts("given") || !user.Accepts("stored") || !user.Unlimited() {
		t.Errorf("the users are %s", users.Text())
	}
	if line := user.String(); bytes.Contains([]byte(line), []byte("given")) {
		t.Errorf("ACL LIST shows %s", line)
	}
}

func TestTokenHidesThePasswordAndEndsWithIt(t *testing.T) {
	const password = "correct horse\x01\x00"
	set := func(users *Users, name string, rules ...string) *Users {
		t.Helper()
		users, err := users.Set(name, rules)
		if err != nil {
			t.Fatal(err)
		}
		return users
	}
	users := set(set(New(""), "app", "on", ">"+password, ">x"), "other", "on", ">"+password)
	app := users.Find("app")
	token := app.Token(password)
	if bytes.Contains(token, []byte("horse")) || len(token) != len(app.Token("x")) || !bytes.Equal(token, app.Token(password)) {
		t.Errorf("the token is %q", token)
	}
	elsewhere, err := Parse(users.Text())
	if got, ok := elsewhere.Find("app").PasswordIn(token); err != nil || !ok || got != password {
		t.Errorf("another node finds %q, %t, %v", got, ok, err)
	}
	for what, user := range map[string]*User{
		"nobody": nil, "another user": users.Find("other"), "a new password": set(users, "app", "resetpass", ">y").Find("app"),
		"a user who was switched off": set(set(users, "app", "off"), "app", "on").Find("app"),
	} {
		if _, ok := user.PasswordIn(token); ok {
			t.Errorf("the token is valid for %s", what)
		}
	}
	for n := range token {
		if _, ok := app.PasswordIn(token[:n]); ok {
			t.Errorf("its first %d bytes are valid", n)
		}
	}
	open := users.Find(Default) // its key is no secret
	if got, ok := open.PasswordIn(open.Token(password)); !ok || got != "" {
		t.Errorf("the token of a user without a password has %q, %t", got, ok)
	}
}
