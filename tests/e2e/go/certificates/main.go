// SPDX-License-Identifier: Apache-2.0

// Writes unusual certificates into a directory, and prints Go's verdicts as JSON: {"NAME": {"client": true, "server": false}}.
// Each case has NAME.pem with its intermediate authorities, NAME.key and NAME.ca, and a revoked one also NAME.crl.
package main

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/asn1"
	"encoding/json"
	"encoding/pem"
	"math/big"
	"net"
	"os"
	"path/filepath"
	"time"
)

type cert = x509.Certificate

// The templates of one chain. All have the same subject, unless a case changes that.
type plan struct {
	root, middle, peer                       cert
	hasMiddle, isForged, hasDecoy, isRevoked bool
	namesKey                                 []byte // the peer's authority key identifier
}

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

func newKey() *ecdsa.PrivateKey { return must(ecdsa.GenerateKey(elliptic.P256(), rand.Reader)) }

func template(serial int64, isCA bool) cert {
	c := cert{SerialNumber: big.NewInt(serial), Subject: pkix.Name{Organization: []string{"example"}}, BasicConstraintsValid: true, IsCA: isCA,
		NotBefore: time.Now().Add(-48 * time.Hour), NotAfter: time.Now().Add(48 * time.Hour), MaxPathLen: -1}
	if isCA {
		c.KeyUsage = x509.KeyUsageCertSign | x509.KeyUsageCRLSign
	} else {
		c.KeyUsage, c.IPAddresses, c.DNSNames = x509.KeyUsageDigitalSignature, []net.IP{net.IPv4(127, 0, 0, 1)}, []string{"localhost"}
		c.ExtKeyUsage = []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth}
	}
	return c
}

func sign(c, issuer cert, key, issuerKey *ecdsa.PrivateKey, namesKey []byte) *cert {
	issuer.SubjectKeyId, c.AuthorityKeyId = nil, namesKey
	return must(x509.ParseCertificate(must(x509.CreateCertificate(rand.Reader, &c, &issuer, key.Public(), issuerKey))))
}

func write(name, kind string, blocks ...[]byte) {
	var text []byte
	for _, block := range blocks {
		text = append(text, pem.EncodeToMemory(&pem.Block{Type: kind, Bytes: block})...)
	}
	must(0, os.WriteFile(filepath.Join(os.Args[1], name), text, 0o600))
}

func pool(all []*cert) (*x509.CertPool, [][]byte) {
	made, raw := x509.NewCertPool(), [][]byte{}
	for _, c := range all {
		made.AddCert(c)
		raw = append(raw, c.Raw)
	}
	return made, raw
}

func makeCase(name string, p plan) map[string]bool {
	rootKey, key := newKey(), newKey()
	root := sign(p.root, p.root, rootKey, rootKey, nil)
	roots, middles, issuer, issuerKey := []*cert{root}, []*cert{}, p.root, rootKey
	if p.hasDecoy {
		other := newKey()
		roots = []*cert{sign(template(7, true), p.root, other, other, nil), root}
	}
	if p.hasMiddle {
		issuer, issuerKey = p.middle, newKey()
		middles = append(middles, sign(p.middle, p.root, issuerKey, rootKey, nil))
	}
	if p.isForged {
		issuerKey = newKey()
		middles = append(middles, sign(p.root, p.root, issuerKey, issuerKey, nil))
	}
	peer := sign(p.peer, issuer, key, issuerKey, p.namesKey)
	rootPool, rootBlocks := pool(roots)
	middlePool, middleBlocks := pool(middles)
	write(name+".ca", "CERTIFICATE", rootBlocks...)
	write(name+".pem", "CERTIFICATE", append([][]byte{peer.Raw}, middleBlocks...)...)
	write(name+".key", "PRIVATE KEY", must(x509.MarshalPKCS8PrivateKey(key)))
	if p.isRevoked {
		list := x509.RevocationList{Number: big.NewInt(1), ThisUpdate: root.NotBefore, NextUpdate: root.NotAfter,
			RevokedCertificateEntries: []x509.RevocationListEntry{{SerialNumber: peer.SerialNumber, RevocationTime: root.NotBefore}}}
		write(name+".crl", "X509 CRL", must(x509.CreateRevocationList(rand.Reader, &list, root, rootKey)))
	}
	accepts := func(host string, usage x509.ExtKeyUsage) bool {
		_, err := peer.Verify(x509.VerifyOptions{Roots: rootPool, Intermediates: middlePool, DNSName: host, KeyUsages: []x509.ExtKeyUsage{usage}})
		return err == nil && !p.isRevoked
	}
	return map[string]bool{"client": accepts("", x509.ExtKeyUsageClientAuth), "server": accepts("127.0.0.1", x509.ExtKeyUsageServerAuth),
		"localhost": accepts("localhost", x509.ExtKeyUsageServerAuth)}
}

func main() {
	past, future := time.Now().Add(-time.Hour), time.Now().Add(time.Hour)
	usages := func(all ...x509.ExtKeyUsage) []x509.ExtKeyUsage { return all }
	unknown := []pkix.Extension{{Id: asn1.ObjectIdentifier{1, 3, 6, 1, 4, 1, 99999, 1}, Critical: true, Value: []byte{5, 0}}}
	cases := map[string]func(p *plan){
		"plain":                 func(p *plan) {},
		"two-roots":             func(p *plan) { p.hasDecoy = true },
		"middle":                func(p *plan) { p.hasMiddle = true },
		"other-key-id":          func(p *plan) { p.namesKey = []byte{1, 2, 3} },
		"usage-cert-sign":       func(p *plan) { p.peer.KeyUsage = x509.KeyUsageCertSign },
		"usage-encipherment":    func(p *plan) { p.peer.KeyUsage = x509.KeyUsageKeyEncipherment },
		"peer-is-authority":     func(p *plan) { p.peer.IsCA = true },
		"extended-any":          func(p *plan) { p.peer.ExtKeyUsage = usages(x509.ExtKeyUsageAny) },
		"extended-none":         func(p *plan) { p.peer.ExtKeyUsage = nil },
		"extended-server":       func(p *plan) { p.peer.ExtKeyUsage = usages(x509.ExtKeyUsageServerAuth) },
		"extended-client":       func(p *plan) { p.peer.ExtKeyUsage = usages(x509.ExtKeyUsageClientAuth) },
		"extended-mail":         func(p *plan) { p.peer.ExtKeyUsage = usages(x509.ExtKeyUsageEmailProtection) },
		"root-extended-any":     func(p *plan) { p.root.ExtKeyUsage = usages(x509.ExtKeyUsageAny) },
		"root-extended-server":  func(p *plan) { p.root.ExtKeyUsage = usages(x509.ExtKeyUsageServerAuth) },
		"forged":                func(p *plan) { p.isForged = true },
		"expired":               func(p *plan) { p.peer.NotAfter = past },
		"early":                 func(p *plan) { p.peer.NotBefore = future },
		"root-expired":          func(p *plan) { p.root.NotAfter = past },
		"middle-expired":        func(p *plan) { p.hasMiddle, p.middle.NotAfter = true, past },
		"root-no-authority":     func(p *plan) { p.root.IsCA = false },
		"root-cannot-sign":      func(p *plan) { p.root.KeyUsage = x509.KeyUsageDigitalSignature },
		"middle-no-authority":   func(p *plan) { p.hasMiddle, p.middle.IsCA = true, false },
		"middle-no-constraints": func(p *plan) { p.hasMiddle, p.middle.IsCA, p.middle.BasicConstraintsValid = true, false, false },
		"other-host": func(p *plan) {
			p.peer.IPAddresses, p.peer.DNSNames = []net.IP{net.IPv4(127, 0, 0, 2)}, []string{"other"}
		},
		"name-permitted":        func(p *plan) { p.root.PermittedDNSDomains = []string{"localhost"} },
		"name-excluded":         func(p *plan) { p.root.ExcludedDNSDomains = []string{"localhost"} },
		"unknown-critical":      func(p *plan) { p.peer.ExtraExtensions = unknown },
		"root-unknown-critical": func(p *plan) { p.root.ExtraExtensions = unknown },
		"revoked":               func(p *plan) { p.isRevoked = true },
		"revoked-other-key-id":  func(p *plan) { p.isRevoked, p.namesKey = true, []byte{1, 2, 3} },
		"path-too-long": func(p *plan) {
			p.hasMiddle, p.root.MaxPathLen, p.root.MaxPathLenZero, p.middle.Subject.CommonName = true, 0, true, "middle"
		},
	}
	verdicts := map[string]map[string]bool{}
	for name, change := range cases {
		for _, subject := range []string{"", "peer"} {
			p := plan{root: template(1, true), middle: template(2, true), peer: template(3, false)}
			p.peer.Subject.CommonName = subject
			change(&p)
			verdicts[name+"-"+subject] = makeCase(name+"-"+subject, p)
		}
	}
	must(0, json.NewEncoder(os.Stdout).Encode(verdicts))
}
