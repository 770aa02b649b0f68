package input

import (
	"cmp"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"net/url"
	"regexp"
	"strconv"
	"strings"
	"unicode"
)

// The ports of an address that names none.
const (
	RespPort   = "7379"
	GossipPort = "10379"
)

var (
	errHostPort = errors.New("must be host:port, such as 127.0.0.1:7379 or [::1]:7379")

	hostName = regexp.MustCompile(`^[\w.-]{0,254}$`)
	// endsInPort matches a port alone, and an IPv6 address whose last group may be meant as a port.
	endsInPort = regexp.MustCompile(`^\d*$|:\d{4,}$`)
)

// HostPort reads an address to listen on or to advertise. A host alone gets defaultPort, unless
// that is empty. The host may be empty, and the port 0.
func HostPort(text, defaultPort string) (string, error) {
	text = Trim(text)
	if strings.Contains(text, ",") {
		return "", fmt.Errorf("takes one address, which %w", errHostPort)
	}
	host, port, err := net.SplitHostPort(text)
	if err != nil {
		if defaultPort == "" || endsInPort.MatchString(text) {
			return "", errHostPort
		}
		host, port = text, defaultPort
		if strings.HasPrefix(text, "[") && strings.HasSuffix(text, "]") {
			host = text[1 : len(text)-1]
		}
	}
	if _, err := netip.ParseAddr(host); err != nil && !hostName.MatchString(host) {
		if variableForm.MatchString(text) {
			return "", errors.New("variables are not expanded: write the address itself")
		}
		return "", errHostPort
	}
	if n, err := strconv.Atoi(port); err != nil || n < 0 || n > 65535 {
		return "", fmt.Errorf("%w, with a port from 0 to 65535", errHostPort)
	}
	return net.JoinHostPort(host, port), nil
}

// Remotes reads addresses to connect to, separated by commas, spaces or line ends.
func Remotes(text, defaultPort string) (addrs []string, err error) {
	for _, part := range split(text) {
		addr, err := remote(part, defaultPort)
		if err != nil {
			return nil, about(part, text, err)
		}
		addrs = append(addrs, addr)
	}
	return addrs, nil
}

func split(text string) []string {
	return strings.FieldsFunc(Trim(text), func(r rune) bool { return r == ',' || unicode.IsSpace(r) })
}

func remote(text, defaultPort string) (string, error) {
	addr, err := HostPort(text, defaultPort)
	if host, port, _ := net.SplitHostPort(addr); err == nil && (host == "" || strings.Trim(port, "+-0") == "") {
		err = errors.New("an address to connect to needs a host and a port")
	}
	return addr, err
}

// about names the part of a list that is wrong. If the list may have a password, about names
// nothing: a comma may have split the password.
func about(part, list string, err error) error {
	if part == list || Redact(list) != list {
		return err
	}
	return fmt.Errorf("%s: %w", Quote(part), err)
}

// Target says how to reach a cluster. Only URLs set the fields after Addrs.
type Target struct {
	Addrs          []string // host:port
	User, Password string
	TLS            bool
	Database       int
}

// Databases is how many databases a cluster has.
const Databases = 16

// ParseTarget reads the addresses of a cluster's Redis ports. Each is host, host:port, or a URL
// redis://user:password@host:port/database; rediss:// means TLS.
func ParseTarget(text string) (Target, error) {
	var t Target
	var first *url.URL
	for _, part := range split(text) {
		host := part
		if strings.Contains(part, "://") {
			u, err := parseURL(part)
			if err != nil {
				return Target{}, err
			}
			if first = cmp.Or(first, u); u.Scheme != first.Scheme || u.User != nil && u.User.String() != first.User.String() {
				return Target{}, errors.New("all URLs must have the scheme and the login of the first one")
			}
			if database, _ := databaseOf(u); len(u.Path) > 1 && u != first && database != t.Database {
				return Target{}, errors.New("all URLs must have the database of the first one")
			} else if u == first {
				t.Database = database
			}
			host = u.Host
		}
		addr, err := remote(host, RespPort)
		if err != nil {
			return Target{}, about(part, text, err)
		}
		t.Addrs = append(t.Addrs, addr)
	}
	if len(t.Addrs) == 0 {
		return Target{}, errors.New("must name at least one host:port")
	}
	if first != nil {
		t.TLS, t.User = first.Scheme == "rediss", first.User.Username()
		t.Password, _ = first.User.Password()
	}
	return t, nil
}

func parseURL(text string) (*url.URL, error) {
	u, err := url.Parse(text)
	if err != nil { // its text has the password
		return nil, errors.New("must be redis://user:password@host:port, with special characters of the password as %2F, %2C and so on")
	}
	switch _, isDatabase := databaseOf(u); {
	case u.Scheme != "redis" && u.Scheme != "rediss":
		return nil, errors.New("a URL must begin with redis://, or rediss:// for TLS")
	case !isDatabase:
		return nil, errors.New("only a database from /0 to /15 may follow the host of a URL")
	case u.RawQuery != "" || u.Fragment != "":
		return nil, errors.New("a URL takes no options after ? or #")
	}
	return u, nil
}

func databaseOf(u *url.URL) (int, bool) {
	n, err := strconv.ParseUint(cmp.Or(strings.TrimPrefix(u.Path, "/"), "0"), 10, 8)
	return int(n), err == nil && n < Databases
}

// Login returns the user and the password for t. The arguments are those from other settings, and
// count where the URL is silent. A URL with one word before its @ names the user if there is such a
// password. Otherwise the word is the password, as for redis-cli.
func (t Target) Login(user string, password Password) (string, Password) {
	switch {
	case t.Password != "":
		return cmp.Or(t.User, user), Password{Text: t.Password}
	case password.Text != "":
		return cmp.Or(t.User, user), password
	}
	return user, Password{Text: t.User}
}
