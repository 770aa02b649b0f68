package vitals

import "cmp"

// Lack is something that a client needs once a change of security is complete.
type Lack string

const (
	// LacksTLS is for clients that only --tls-optional lets in.
	LacksTLS Lack = "tls"
	// LacksCertificate is for clients that only --mtls-optional lets in.
	LacksCertificate Lack = "certificate"
	// LacksPassword is for clients that get in only because the user default has no password.
	LacksPassword Lack = "password"
)

// Lacking names the clients that a node has recently served although they lack something.
type Lacking struct {
	Lack     Lack     `json:"lack"`
	Clients  []Client `json:"clients,omitempty"`
	Unlisted int      `json:"unlisted,omitempty"` // how many more there are
}

// Client is a machine at one of a node's ports.
type Client struct {
	Host        string `json:"host"`
	Port        string `json:"port"` // Redis, Sentinel, HTTP or etcd
	Connections int    `json:"connections"`
	AbsentMS    int64  `json:"absent_ms,omitempty"` // since its last connection has ended
}

// Compare puts the clients that are connected first, and then those that have left last.
func (c Client) Compare(other Client) int {
	return cmp.Or(cmp.Compare(c.AbsentMS, other.AbsentMS), cmp.Compare(c.Host, other.Host), cmp.Compare(c.Port, other.Port))
}

// Lacks returns the entry of Lacking for a lack. The node has one while it tolerates that lack.
func (v *Vitals) Lacks(lack Lack) (entry Lacking, tolerated bool) {
	for _, entry := range v.Lacking {
		if entry.Lack == lack {
			return entry, true
		}
	}
	return Lacking{}, false
}

// ServesPlain reports whether the node's ports for clients take connections without TLS.
func (v *Vitals) ServesPlain() bool {
	_, optional := v.Lacks(LacksTLS)
	return !v.TLS || optional
}
