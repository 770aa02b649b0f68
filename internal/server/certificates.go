package server

import (
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/raftcask/raftcask/internal/server/metrics"
	"github.com/raftcask/raftcask/internal/sys/certs"
	"github.com/raftcask/raftcask/internal/sys/wait"
	"github.com/raftcask/raftcask/transport"
)

const (
	// expiryWarning is how long before its end a certificate is reported; deploy/alerts.yaml has
	// the same time.
	expiryWarning = 14 * 24 * time.Hour
	// reviewEvery is the time between two looks at the certificates. A finding that stays is logged
	// again after remindEvery.
	reviewEvery = 2 * time.Second
	remindEvery = 24 * time.Hour
)

// certificates finds what others would refuse in the certificates that a node uses. The node itself
// notices none of it in a handshake. It is also a prometheus.Collector.
type certificates struct {
	clients *clientTLS             // nil without TLS
	peers   *transport.Credentials // nil without a secret
	// resp and http are the advertised addresses that the certificate must cover; "" if unknown.
	resp, http string
}

// dated is a certificate or a bundle of authorities, by the name of its setting.
type dated struct {
	setting string
	certs.Validity
}

func (c certificates) dates() (list []dated) {
	add := func(own, ca string, chain, authorities []*x509.Certificate) {
		if chain != nil {
			list = append(list, dated{own, certs.ValidityOf(chain)})
		}
		if authorities != nil {
			list = append(list, dated{ca, certs.ValidityOfAny(authorities)})
		}
	}
	if c.clients != nil {
		chain, authorities := c.clients.certificates()
		add("tls-cert", "tls-client-ca", chain, authorities)
	}
	if c.peers != nil {
		chain, authorities := c.peers.Certificates()
		add("peer-cert", "peer-ca", chain, authorities)
	}
	return list
}

// finding is a sentence for the operator. With slog.LevelError, connections fail already.
type finding struct {
	level slog.Level
	text  string
}

func (c certificates) review(now time.Time) (list []finding) {
	for _, d := range c.dates() {
		if err := d.Check(now); err != nil {
			list = append(list, finding{slog.LevelError, fmt.Sprintf("--%s: %v", d.setting, err)})
		} else if d.Until.Sub(now) < expiryWarning {
			list = append(list, finding{slog.LevelWarn, fmt.Sprintf("--%s: the certificate expires at %s: renew it", d.setting, d.Until.UTC().Format(time.RFC3339))})
		}
	}
	return append(list, c.flaws()...)
}

// flaws returns the findings that are not about dates.
func (c certificates) flaws() (list []finding) {
	if c.clients != nil {
		chain, _ := c.clients.certificates()
		list = append(list, c.reviewForClients(chain[0])...)
	}
	if c.peers != nil {
		list = append(list, reviewForPeers(c.peers.Certificates())...)
		if err := c.peers.CheckRevoked(); err != nil {
			list = append(list, finding{slog.LevelError, fmt.Sprintf("--peer-cert: %v in --peer-ca: get a new one", err)})
		}
	}
	return list
}

func (c certificates) reviewForClients(own *x509.Certificate) (list []finding) {
	for _, port := range []struct{ flag, addr string }{{"--resp-advertise", c.resp}, {"--http-advertise", c.http}} {
		host, _, _ := net.SplitHostPort(port.addr) // "" if it is unknown
		if err := own.VerifyHostname(host); host != "" && err != nil {
			list = append(list, finding{slog.LevelWarn, fmt.Sprintf("--tls-cert does not cover %s, which this node tells clients, so they cannot fail over to it: "+
				"give %s a name that the certificate has, or add this host to the certificate (%v)", host, port.flag, err)})
		}
	}
	if !certs.ForServers(own) {
		list = append(list, finding{slog.LevelError, "--tls-cert: the certificate is not for servers: it needs the extended key usage serverAuth"})
	}
	return list
}

func reviewForPeers(chain, authorities []*x509.Certificate) []finding {
	if chain == nil {
		return nil
	}
	_, err := chain[0].Verify(x509.VerifyOptions{
		Roots: certs.Pool(authorities), Intermediates: certs.Pool(chain[1:]), KeyUsages: []x509.ExtKeyUsage{x509.ExtKeyUsageAny},
	})
	if _, unknown := errors.AsType[x509.UnknownAuthorityError](err); !unknown {
		return nil // review reports the dates
	}
	return []finding{{slog.LevelWarn, fmt.Sprintf("--peer-cert is not signed by an authority in --peer-ca, so nodes with the same --peer-ca refuse this one: its issuer is %q", chain[0].Issuer)}}
}

// watch logs each new finding until ctx ends. It also takes up renewed files while no client
// connects, and ends the connections of revoked clients.
func (c certificates) watch(ctx context.Context, log *slog.Logger) {
	var logged map[finding]time.Time
	for {
		if c.clients != nil {
			c.clients.latest()
			c.clients.closeRevoked()
		}
		now, current := time.Now(), map[finding]time.Time{}
		for _, f := range c.review(now) {
			if current[f] = logged[f]; now.Sub(logged[f]) > remindEvery {
				log.Log(ctx, f.level, f.text)
				current[f] = now
			}
		}
		if logged = current; !wait.For(ctx, reviewEvery) {
			return
		}
	}
}

// Describe sends nothing, because the series depend on the settings.
func (certificates) Describe(chan<- *prometheus.Desc) {}

// Collect implements prometheus.Collector.
func (c certificates) Collect(to chan<- prometheus.Metric) {
	labels := []string{"setting"}
	expiry := prometheus.NewDesc("raftcask_certificate_expiry_timestamp_seconds", "When a certificate that the node uses expires; setting is tls-cert, tls-client-ca, peer-cert or peer-ca.", labels, nil)
	valid := prometheus.NewDesc("raftcask_certificate_valid", "0 if that certificate has expired, or is not valid yet.", labels, nil)
	for _, d := range c.dates() {
		to <- prometheus.MustNewConstMetric(expiry, prometheus.GaugeValue, float64(d.Until.Unix()), d.setting)
		to <- prometheus.MustNewConstMetric(valid, prometheus.GaugeValue, metrics.Truth(d.Check(time.Now()) == nil), d.setting)
	}
}
