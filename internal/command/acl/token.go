package acl

// A token stands for a password where a client sends its login with each request, and so through
// proxies and into their logs. It is the password, encrypted under a key that comes from the user's
// ID and hashes. So every node can open it until the passwords change, nobody can read it without
// the stored users, and nobody can make one from these alone.

import (
	"bytes"
	"crypto/aes"
	"crypto/cipher"
	"crypto/hmac"
	"crypto/sha256"
)

// tokenBlock hides the length of a password, which is padded to a multiple of it.
const tokenBlock = 64

// Token returns the token for one of the user's passwords. It is the same each time, so that a
// client that logs in again can keep its sessions.
func (u *User) Token(password string) []byte {
	if u.Open() { // no password is checked, and this one may be right elsewhere
		password = ""
	}
	plain := append([]byte(password), 1)
	plain = append(plain, make([]byte, -len(plain)&(tokenBlock-1))...)
	aead := u.tokenCipher()
	nonce := u.derive("nonce " + password)[:aead.NonceSize()]
	return aead.Seal(bytes.Clone(nonce), nonce, plain, nil)
}

// PasswordIn returns the password in a token of the user, who may be nil.
func (u *User) PasswordIn(token []byte) (password string, ok bool) {
	if u == nil {
		return "", false
	}
	aead := u.tokenCipher()
	n := aead.NonceSize()
	if len(token) < n {
		return "", false
	}
	plain, err := aead.Open(nil, token[:n], token[n:], nil)
	plain, padded := bytes.CutSuffix(bytes.TrimRight(plain, "\x00"), []byte{1})
	return string(plain), err == nil && padded
}

func (u *User) tokenCipher() cipher.AEAD {
	block, _ := aes.NewCipher(u.derive("key")) // the size is right
	aead, _ := cipher.NewGCM(block)
	return aead
}

func (u *User) derive(purpose string) []byte {
	mac := hmac.New(sha256.New, []byte(u.Name+" "+u.ID+" "+u.Secrets()))
	_, _ = mac.Write([]byte(purpose)) // never fails
	return mac.Sum(nil)
}
