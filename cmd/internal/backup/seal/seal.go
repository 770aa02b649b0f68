// Package seal compresses with zstd, and then encrypts with age. "age -d | zstd -d" undoes both.
//
//	to, err := seal.ParseRecipients([]string{"age1…"})
//	sealed, spare, err := to.Seal(plain, spare)
//	with, err := seal.ReadIdentities([]string{"key.txt"})
//	plain, err = with.Open(sealed, len(plain))
//
// No error of this package quotes a key.
package seal

import (
	"bufio"
	"bytes"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"sync"

	"filippo.io/age"
	"github.com/klauspost/compress/zstd"

	"github.com/raftcask/raftcask/internal/sys/input"
)

const (
	ageHead = "age-encryption.org/"
	// maxRecipients limits the header that each object carries.
	maxRecipients = 20
	// windowBytes is how far back the compression looks. More would take memory, and gain little.
	windowBytes = 1 << 20
)

// ErrKey means that no identity, or only a wrong one, was given for encrypted data.
var ErrKey = errors.New("it is encrypted")

// Recipients are the public keys that data is encrypted to. The zero value only compresses. The
// methods are safe for concurrent use.
type Recipients struct {
	keys []age.Recipient

	once    sync.Once
	encoder *zstd.Encoder
}

// ParseRecipients takes public keys, and names of files with one key in each line.
func ParseRecipients(args []string) (*Recipients, error) {
	r := new(Recipients)
	for _, arg := range args {
		text := trimLines(arg)
		if _, err := age.ParseRecipients(strings.NewReader(text)); err != nil {
			if file, err := readKeyFile(arg); err == nil {
				text = file
			}
		}
		if strings.Contains(strings.ToUpper(text), "AGE-SECRET-KEY-") {
			return nil, errors.New(`this is a private key, which does not belong on this machine: "age-keygen -y FILE" prints its public key`)
		}
		keys, err := age.ParseRecipients(strings.NewReader(text))
		if err != nil {
			return nil, fmt.Errorf(`this is neither a whole public key of age (age1…) nor a readable file of such keys%s; "age-keygen" makes one`, wrongLine(text, age.ParseRecipients))
		}
		r.keys = append(r.keys, keys...)
	}
	if len(r.keys) > maxRecipients {
		return nil, fmt.Errorf("there are %d keys, and the limit is %d", len(r.keys), maxRecipients)
	}
	if _, err := r.encrypt(io.Discard); err != nil { // age refuses to mix post-quantum keys with others
		return nil, err
	}
	return r, nil
}

// readKeyFile reads at most 1 MiB, because the name may be that of a device.
func readKeyFile(name string) (string, error) {
	f, err := os.Open(name)
	if err != nil {
		return "", err
	}
	defer func() { _ = f.Close() }() // the file was only read
	data, err := io.ReadAll(io.LimitReader(f, 1<<20))
	return trimLines(input.Decode(data)), err
}

// trimLines drops what editors, shells and password managers put around a key. It also drops the
// label with which age-keygen prints a public key.
func trimLines(text string) string {
	lines := strings.Split(text, "\n")
	for i, line := range lines {
		lines[i] = strings.TrimPrefix(strings.Trim(input.Trim(line), `"'`), "Public key: ")
	}
	return strings.Join(lines, "\n")
}

// wrongLine names the first line of several that is no key. age's own error may quote it.
func wrongLine[Key any](text string, parse func(io.Reader) ([]Key, error)) string {
	lines := strings.Split(text, "\n")
	for i, line := range lines {
		if _, err := parse(strings.NewReader(line)); err != nil && len(lines) > 1 && line != "" && line[0] != '#' {
			return fmt.Sprintf(" (see line %d)", i+1)
		}
	}
	return ""
}

// Fingerprint identifies the set of keys. It is "" if there are none.
func (r *Recipients) Fingerprint() string {
	if len(r.keys) == 0 {
		return ""
	}
	var keys []string
	for _, key := range r.keys {
		keys = append(keys, fmt.Sprint(key))
	}
	slices.Sort(keys)
	sum := sha256.Sum256([]byte(strings.Join(slices.Compact(keys), " ")))
	return fmt.Sprintf("%x", sum[:8])
}

// Seal seals plain. It may overwrite both arguments, and returns the result in the memory of one,
// and the other for the next call.
func (r *Recipients) Seal(plain, spare []byte) (sealed, unused []byte, err error) {
	r.once.Do(func() { r.encoder = newEncoder(nil, 2) })
	packed := r.encoder.EncodeAll(plain, spare[:0])
	if len(r.keys) == 0 {
		return packed, plain, nil
	}
	out := bytes.NewBuffer(plain[:0])
	w, err := r.encrypt(out)
	if err != nil {
		return nil, nil, err
	}
	_, err = w.Write(packed)
	err = errors.Join(err, w.Close())
	return out.Bytes(), packed, err
}

// Stream seals what write writes. If write fails, the output lacks its end, and age refuses it.
func (r *Recipients) Stream(out io.Writer, write func(io.Writer) error) error {
	encrypted, err := r.encrypt(out)
	if err != nil {
		return err
	}
	packed := newEncoder(encrypted, 1)
	if err := write(packed); err != nil {
		return err
	}
	if err := packed.Close(); err != nil {
		return err
	}
	return encrypted.Close()
}

func (r *Recipients) encrypt(out io.Writer) (io.WriteCloser, error) {
	if len(r.keys) == 0 {
		return unencrypted{out}, nil
	}
	return age.Encrypt(out, r.keys...)
}

type unencrypted struct{ io.Writer }

func (unencrypted) Close() error { return nil }

func newEncoder(out io.Writer, concurrency int) *zstd.Encoder {
	encoder, _ := zstd.NewWriter(out, zstd.WithEncoderLevel(zstd.SpeedFastest), zstd.WithWindowSize(windowBytes), // the options are valid
		zstd.WithEncoderConcurrency(concurrency), zstd.WithZeroFrames(true))
	return encoder
}

// Identities are private keys. The zero value opens only what is not encrypted. The methods are
// safe for concurrent use.
type Identities struct {
	keys []age.Identity

	once    sync.Once
	decoder *zstd.Decoder
}

// ReadIdentities reads files of age-keygen.
func ReadIdentities(files []string) (*Identities, error) {
	ids := new(Identities)
	for _, name := range files {
		if strings.Contains(strings.ToUpper(name), "AGE-SECRET-KEY-") {
			return nil, errors.New("give the name of the key's file, not the key")
		}
		text, err := readKeyFile(name)
		if err != nil {
			return nil, err
		}
		keys, err := age.ParseIdentities(strings.NewReader(text))
		if err != nil {
			return nil, fmt.Errorf(`%s is not a file of private keys (AGE-SECRET-KEY-…), as "age-keygen" writes it%s`, name, wrongLine(text, age.ParseIdentities))
		}
		ids.keys = append(ids.keys, keys...)
	}
	return ids, nil
}

// Empty reports whether there is no key.
func (ids *Identities) Empty() bool { return len(ids.keys) == 0 }

// Decrypt returns the contents of in: decrypted if age has written them, and otherwise as they are.
func (ids *Identities) Decrypt(in io.Reader) (io.Reader, error) {
	buffered := bufio.NewReader(in)
	head, err := buffered.Peek(len(ageHead))
	switch {
	case err != nil && !errors.Is(err, io.EOF):
		return nil, err
	case string(head) != ageHead:
		return buffered, nil
	case ids.Empty():
		return nil, fmt.Errorf("%w: give the file with the private key, with --identity", ErrKey)
	}
	plain, err := age.Decrypt(buffered, ids.keys...)
	if _, wrong := errors.AsType[*age.NoIdentityMatchError](err); wrong {
		return nil, fmt.Errorf("%w to another key than those of --identity", ErrKey)
	}
	return plain, err
}

// Open undoes Seal, and overwrites sealed. It refuses a result that is not size bytes long.
func (ids *Identities) Open(sealed []byte, size int) ([]byte, error) {
	ids.once.Do(func() { ids.decoder, _ = zstd.NewReader(nil, zstd.WithDecodeAllCapLimit(true)) }) // the option is valid
	in, err := ids.Decrypt(bytes.NewReader(sealed))
	if err != nil {
		return nil, err
	}
	packed := bytes.NewBuffer(sealed[:0]) // the output never overtakes the input
	if _, err := io.Copy(struct{ io.Writer }{packed}, in); err != nil {
		return nil, err
	}
	plain, err := ids.decoder.DecodeAll(packed.Bytes(), make([]byte, 0, size))
	if err == nil && len(plain) != size {
		err = fmt.Errorf("it holds %d bytes in the place of %d", len(plain), size)
	}
	return plain, err
}
