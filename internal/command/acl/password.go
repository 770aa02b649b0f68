package acl

import (
	"crypto/pbkdf2"
	"crypto/rand"
	"crypto/sha256"
	"crypto/subtle"
	"encoding/base64"
	"encoding/hex"
	"slices"
	"strings"
)

// A password is stored as "pbkdf2$salt$hash", with salt and hash in base64. Redis stores one round
// of SHA-256 as 64 hexadecimal digits. Such a hash is accepted too, for users that come from Redis.
// Its password is as easy to guess as in Redis.
const (
	scheme = "pbkdf2$"
	// rounds is the number of rounds of PBKDF2 with SHA-256. They take about 20 ms. Package
	// accounts remembers which passwords were right, so that later logins do not take that long.
	rounds    = 100_000
	saltBytes = 16
)

var encoding = base64.RawStdEncoding

func stretch(password string, salt []byte) []byte {
	key, err := pbkdf2.Key(sha256.New, password, salt, rounds, sha256.Size)
	if err != nil {
		panic("BUG: " + err.Error()) // the parameters are constants
	}
	return key
}

// hashes computes the hashes of one password, each only once.
type hashes struct {
	password string
	bySalt   map[string]string
}

// with returns the stored form of the password for a salt in base64.
func (h *hashes) with(salt string) string {
	if h.bySalt == nil {
		h.bySalt = map[string]string{}
	}
	if h.bySalt[salt] == "" {
		raw, _ := encoding.DecodeString(salt) // validHash has checked it
		h.bySalt[salt] = scheme + salt + "$" + encoding.EncodeToString(stretch(h.password, raw))
	}
	return h.bySalt[salt]
}

// matches reports whether hashed is a hash of the password.
func (h *hashes) matches(hashed string) bool {
	if salt, stretched := saltOf(hashed); stretched {
		return subtle.ConstantTimeCompare([]byte(h.with(salt)), []byte(hashed)) == 1
	}
	sum := sha256.Sum256([]byte(h.password))
	return subtle.ConstantTimeCompare([]byte(hex.EncodeToString(sum[:])), []byte(hashed)) == 1
}

func saltOf(hashed string) (salt string, stretched bool) {
	rest, stretched := strings.CutPrefix(hashed, scheme)
	salt, _, _ = strings.Cut(rest, "$")
	return salt, stretched
}

// salt returns the salt for a new password. The passwords of one user share a salt, so that a login
// or a new password takes the same time however many the user has.
func (u *User) salt() string {
	for _, hashed := range slices.Backward(u.passwords) {
		if salt, stretched := saltOf(hashed); stretched {
			return salt
		}
	}
	salt := make([]byte, saltBytes)
	_, _ = rand.Read(salt) // never fails
	return encoding.EncodeToString(salt)
}

func validHash(hashed string) bool {
	rest, stretched := strings.CutPrefix(hashed, scheme)
	if !stretched {
		return len(hashed) == hex.EncodedLen(sha256.Size) && strings.Trim(hashed, "0123456789abcdef") == ""
	}
	salt, sum, ok := strings.Cut(rest, "$")
	s, err1 := encoding.DecodeString(salt)
	h, err2 := encoding.DecodeString(sum)
	return ok && err1 == nil && err2 == nil && len(s) == saltBytes && len(h) == sha256.Size
}

// Accepts reports whether the user may log in with a password. For a missing user it takes the same
// time and returns false.
func (u *User) Accepts(password string) bool {
	switch {
	case u.Open():
		return true
	case !u.On() || len(u.accepted()) == 0:
		stretch(password, nil)
		return false
	}
	h := hashes{password: password}
	return slices.ContainsFunc(u.accepted(), h.matches)
}

// accepted returns the hashes of the passwords that count for the user.
func (u *User) accepted() []string {
	switch {
	case u.guard == nil:
		return u.passwords
	case u.guard.on:
		return u.guard.passwords
	}
	return nil
}

// changePassword applies >password, <password, #hash or !hash.
func (u *User) changePassword(sign byte, text string) error {
	h := hashes{password: text}
	find := func() int { return slices.Index(u.passwords, text) }
	if sign == '>' || sign == '<' {
		find = func() int { return slices.IndexFunc(u.passwords, h.matches) }
	} else if !validHash(text) {
		return errBadHash
	}
	i := find()
	switch {
	case sign == '<' || sign == '!':
		if i < 0 {
			return errNoPassword
		}
		u.passwords = slices.Delete(u.passwords, i, i+1)
		return nil
	case i >= 0:
	case sign == '>':
		u.passwords = append(u.passwords, h.with(u.salt()))
	default:
		u.passwords = append(u.passwords, text)
	}
	u.nopass = false
	return nil
}

// WithGiven returns the users with a note that the nodes' settings were last changed to this
// password. The note lets nobody log in, and outlasts the passwords of "default".
func (u *Users) WithGiven(password string) *Users {
	user := u.byName[Default].clone()
	user.given = (&hashes{password: password}).with(user.salt())
	return u.With(user)
}

// WasGiven reports whether WithGiven has last noted this password.
func (u *Users) WasGiven(password string) bool {
	user := u.byName[Default]
	return user != nil && validHash(user.given) && (&hashes{password: password}).matches(user.given)
}

// StoredDefault returns the line of the user "default" in Text, or "".
func (u *Users) StoredDefault() string {
	if user := u.byName[Default]; user != nil {
		return user.stored()
	}
	return ""
}

// Secrets returns the hashes of the user's passwords. An accepted password stays right as long as
// the hashes do not change.
func (u *User) Secrets() string { return strings.Join(u.accepted(), " ") }
