package rdb

// This file reads RDB files; key.go reads their keys. A file is
//
//	"REDIS" version(4), or "VALKEY" version(3)   in decimal digits
//	records, each of which begins with a form or with one of the codes below
//	0xff crc64(8)                                the checksum is 0 if the server has made none
//
// The record of a key is its form, its name and its value.

import (
	"bytes"
	"errors"
	"fmt"
	"hash/crc64"
	"io"
	"math"
	"regexp"
	"slices"
	"strconv"
	"time"
)

// The codes of the records that are no keys, with what follows each. libraryForm is one too.
const (
	codeNoEviction = 241 // nothing; in Redis, BLESS protects the next key from eviction
	codeTemplate   = 242 // id, count × field
	codeKeyMeta    = 243 // count × (class(4), data of a module); in Valkey, a slot migration
	codeSlot       = 244 // slot, keys, keys that expire
	codeModule     = 247 // id, data of a module
	codeIdle       = 248 // seconds
	codeFrequency  = 249 // counter(1)
	codeProperty   = 250 // name, value
	codeSizes      = 251 // keys, keys that expire
	codeExpiry     = 252 // milliseconds(8), of the next key
	codeOldExpiry  = 253 // seconds(4)
	codeDatabase   = 254 // number
	codeEnd        = 255
	signatureBytes = 9
)

const (
	// maxSharedBytes limits the libraries and the templates of a file, which stay in memory.
	maxSharedBytes = 64 << 20
	maxWarnings    = 100
)

var (
	// signature tells a file from text that begins alike by the byte after it.
	signature = regexp.MustCompile(`^(REDIS\d{4}|VALKEY\d{3})([^\t -~\r\n]|$)`)
	// transferMark is what "redis-cli --rdb -" leaves behind the file.
	transferMark = regexp.MustCompile(`^[0-9a-f]{40}$`)
)

// IsFile reports whether an RDB file begins with these bytes, of which it needs ten.
func IsFile(head []byte) bool { return signature.Match(head) }

// File is an RDB file. Several goroutines may use it, and its keys, at the same time.
type File struct {
	from io.ReaderAt
	size int64
}

// NewFile reads nothing yet.
func NewFile(from io.ReaderAt, size int64) *File { return &File{from, size} }

func (f *File) at(offset int64) *decoder {
	return &decoder{window: window{file: f, end: offset}, maxBytes: math.MaxInt}
}

// Rest is what a file has besides its keys.
type Rest struct {
	Libraries [][]byte // the code of each library of functions
	Warnings  []string // what Scan has passed over, and what it could not check
	// Saved is when the server began to write the file, to the second. It is zero if that is unknown.
	Saved time.Time
	Doubts
}

// Doubts has what a file says about writes that it may lack.
type Doubts struct {
	// IsBase is true for the base of an append-only file. The later writes are in other files.
	IsBase bool
	// IsShard is true for the file of one shard of a cluster. Redis says so from 7.4 on.
	IsShard bool
}

// ErrBytesFollow is the error for a file that goes on after its end, as an append-only file does
// before Redis 7.
var ErrBytesFollow = errors.New("more bytes follow the end")

// DoubtsOf returns the doubts of a file that begins with these bytes. A file states them before its
// first key.
func DoubtsOf(head []byte) Doubts {
	s := NewFile(bytes.NewReader(head), int64(len(head))).newScanner()
	for err := attempt(s.readSignature); err == nil && s.key == nil && !s.ended; {
		err = attempt(s.record)
	}
	return s.rest.Doubts
}

// Scan checks all of a file, and passes each key to visit, until that returns an error. Its own
// errors name the place. Only the end of a file shows whether its checksum is right, so the caller
// should scan once before it uses any key.
//
// The memory grows with the longest string, and with the consumers of one stream.
func (f *File) Scan(visit func(*Key) error) (Rest, error) {
	s := f.newScanner()
	if err := attempt(s.readSignature); err != nil {
		return Rest{}, s.place(err)
	}
	for !s.ended {
		s.begin, s.key = s.offset(), nil
		s.flaw, s.mended = nil, false
		if err := attempt(s.record); err != nil {
			return Rest{}, s.place(err)
		}
		if s.key == nil {
			continue
		}
		if err := visit(s.key); err != nil {
			return Rest{}, err
		}
	}
	return s.rest, nil
}

// scanner reads the records of a file in order.
type scanner struct {
	*decoder
	valkey      bool
	database    int
	expireAt    int64 // of the next key
	templates   map[uint64][][]byte
	sharedBytes int
	rest        Rest
	ended       bool
	suspect     string // names the first key that is not consistent

	begin   int64 // of the present record
	key     *Key  // of the present record, once its name is known
	lastKey *Key
}

func (f *File) newScanner() *scanner {
	s := &scanner{decoder: f.at(0), templates: map[uint64][][]byte{}}
	s.scanning = true
	return s
}

func (s *scanner) place(err error) error {
	if errors.Is(err, ErrFormat) {
		err = fmt.Errorf("it is damaged before byte %d", s.offset())
	}
	switch {
	case s.key != nil:
		return fmt.Errorf("byte %d of %d, database %d, key %.100q: %w", s.begin, s.file.size, s.key.Database, s.key.Name, err)
	case s.lastKey != nil:
		return fmt.Errorf("byte %d of %d, the record after the key %.100q: %w", s.begin, s.file.size, s.lastKey.Name, err)
	}
	return fmt.Errorf("byte %d of %d, before the first key: %w", s.begin, s.file.size, err)
}

func (s *scanner) warn(text string) {
	if len(s.rest.Warnings) < maxWarnings && !slices.Contains(s.rest.Warnings, text) {
		s.rest.Warnings = append(s.rest.Warnings, text)
	}
}

func (s *scanner) readSignature() {
	head := s.take(signatureBytes)
	s.valkey = head[0] == 'V'
	switch {
	case !IsFile(head):
		must(errors.New("it is no RDB file"))
	case string(head) < "REDIS0005": // the first version with a checksum
		must(errors.New("it is from a Redis before 2.6: let a later one load and save it"))
	}
}

func (s *scanner) record() {
	switch code := s.byte(); code {
	case codeNoEviction: // raftcask evicts no key
		check(!s.valkey)
	case codeTemplate:
		s.template()
	case codeKeyMeta:
		s.keyMeta()
	case codeSlot:
		s.rest.IsShard = true
		s.length()
		fallthrough
	case codeSizes:
		s.length()
		s.length()
	case libraryForm:
		s.rest.Libraries = append(s.rest.Libraries, s.shared())
	case codeModule:
		s.warn(fmt.Sprintf("what the module %s keeps besides keys is left out", s.skipModule()))
	case codeIdle:
		s.length()
	case codeFrequency:
		s.byte()
	case codeProperty:
		s.property(string(s.string()), string(s.string()))
	case codeExpiry:
		s.expireAt = max(s.signed(8), 1)
	case codeOldExpiry:
		s.expireAt = max(1000*s.signed(4), 1)
	case codeDatabase:
		number := s.length()
		check(number <= math.MaxInt32)
		s.database = int(number)
	case codeEnd:
		s.readEnd()
	default:
		s.readKey(code)
	}
}

// shared reads a string that stays in memory.
func (s *scanner) shared() []byte {
	const sliceBytes = 24
	b := s.string()
	must(s.flaw)
	s.sharedBytes += len(b) + sliceBytes
	if s.sharedBytes > maxSharedBytes {
		must(fmt.Errorf("the libraries and templates of the file have more than %d bytes", maxSharedBytes))
	}
	return bytes.Clone(b)
}

// template reads the names of the fields that several hashes have in common.
func (s *scanner) template() {
	check(!s.valkey && s.lastKey == nil) // keys read the templates without a lock
	id := s.length()
	var fields [][]byte
	for range s.length() {
		fields = append(fields, s.shared())
	}
	check(len(fields) > 0)
	s.templates[id] = fields
}

func (s *scanner) keyMeta() {
	if s.valkey {
		must(errors.New("the server was taking over slots, and had only some of their keys: save the file again after the migration"))
	}
	s.warn("what modules have attached to keys is left out")
	for range s.length() {
		s.take(4)
		s.skipModuleData()
	}
}

func (s *scanner) property(name, value string) {
	switch {
	case name == "slot-info":
		s.rest.IsShard = true
	case name == "ctime":
		if seconds, err := strconv.ParseInt(value, 10, 64); err == nil {
			s.rest.Saved = time.Unix(seconds, 0)
		}
	case name == "lua":
		s.warn("the cached scripts are left out: clients send them again")
	case value == "1" && slices.Contains([]string{"aof-base", "aof-preamble"}, name):
		s.rest.IsBase = true
	}
}

// readEnd compares the checksum, and refuses whatever follows it.
func (s *scanner) readEnd() {
	covered := s.offset()
	switch want := s.unsigned(8); {
	case want == 0:
		s.warn("the file has no checksum, so damage may go unnoticed")
	case want != s.file.sum(covered):
		must(fmt.Errorf("the checksum is wrong: the file is damaged somewhere before it%s", s.suspect))
	}
	const markBytes = 40
	left := s.file.size - s.offset()
	if left == markBytes && transferMark.Match(s.take(markBytes)) {
		left = 0
	}
	if left > 0 {
		must(fmt.Errorf("%d %w", left, ErrBytesFollow))
	}
	s.ended = true
}

// sum is dumpSum for the first n bytes of the file.
func (f *File) sum(n int64) uint64 {
	buffer := make([]byte, min(n, maxWindowBytes))
	sum := uint64(math.MaxUint64)
	for from := int64(0); from < n; from += int64(len(buffer)) {
		buffer = buffer[:min(int64(len(buffer)), n-from)]
		f.read(buffer, from)
		sum = crc64.Update(sum, dumpTable, buffer)
	}
	return ^sum
}

// skipModule passes over the id and the data of a module's type, and returns the type's name. The
// id has nine characters of 6 bits, and then a version.
func (d *decoder) skipModule() string {
	const alphabet = "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_"
	id := d.length()
	name := make([]byte, 9)
	for i := range name {
		name[i] = alphabet[id>>(58-6*i)&63]
	}
	d.skipModuleData()
	return string(name)
}

// skipModuleData passes over items, each of which begins with its kind.
func (d *decoder) skipModuleData() {
	const end, signed, unsigned, float, double, text = 0, 1, 2, 3, 4, 5
	for {
		switch d.length() {
		case end:
			return
		case signed, unsigned:
			d.length()
		case float:
			d.take(4)
		case double:
			d.take(8)
		case text:
			d.skipString()
		default:
			check(false)
		}
	}
}

// skipString passes over a string, and returns its length. It unpacks the string to check it.
func (d *decoder) skipString() uint64 {
	if d.peek() >= encodedInt8 {
		return uint64(len(d.string()))
	}
	n := d.length()
	if !d.passesOver(n, n) {
		d.skip(n, 1)
	}
	return n
}
