package main

import (
	"crypto/ecdsa"
	"crypto/ed25519"
	"crypto/rsa"
	"crypto/tls"
	"crypto/x509"
	"encoding/asn1"
	"encoding/pem"
	"errors"
	"time"

	"go.etcd.io/etcd/client/pkg/v3/tlsutil"
)

// Returns the encoded subjects of the trusted certificates. If etcd refuses the file, they are
// those of its valid blocks.
func readBundle(text string) (any, error) {
	pool, err := tlsutil.NewCertPool([]string{asFile(text)})
	if err != nil {
		pool = x509.NewCertPool()
		for block, rest := pem.Decode([]byte(text)); block != nil; block, rest = pem.Decode(rest) {
			if certificate, err := x509.ParseCertificate(block.Bytes); err == nil {
				pool.AddCert(certificate)
			}
		}
	}
	subjects := [][]byte{}
	for _, subject := range pool.Subjects() {
		var name asn1.RawValue
		_, err := asn1.Unmarshal(subject, &name)
		must(err)
		subjects = append(subjects, name.Bytes)
	}
	return subjects, err
}

// Returns the certificates that etcd would present. The remote side must be able to parse them.
func readKeyPair(input struct{ Cert, Key string }) (any, error) {
	pair, err := tls.X509KeyPair([]byte(input.Cert), []byte(input.Key))
	if err == nil {
		_, err = poolOf(pair.Certificate)
	}
	return pair.Certificate, err
}

type chain struct {
	Sent, Roots [][]byte
	Usage, Host string
	NowMs       int64
}

// Returns the common name of a trusted leaf.
func verifyChain(input chain) (any, error) {
	roots, rootsErr := poolOf(input.Roots)
	intermediates, sentErr := poolOf(input.Sent[1:])
	leaf, leafErr := x509.ParseCertificate(input.Sent[0])
	if err := errors.Join(rootsErr, sentErr, leafErr); err != nil {
		return nil, err
	}
	if !signsHandshakes(leaf.PublicKey) {
		return nil, errors.New("crypto/tls has no signature scheme for this key")
	}
	usage := x509.ExtKeyUsageServerAuth
	if input.Usage == "clientAuth" {
		usage = x509.ExtKeyUsageClientAuth
	}
	_, err := leaf.Verify(x509.VerifyOptions{
		Roots:         roots,
		Intermediates: intermediates,
		DNSName:       input.Host,
		KeyUsages:     []x509.ExtKeyUsage{usage},
		CurrentTime:   time.UnixMilli(input.NowMs),
	})
	return leaf.Subject.CommonName, err
}

func signsHandshakes(key any) bool {
	switch key := key.(type) {
	case *rsa.PublicKey:
		return key.N.BitLen() >= 1024 && key.N.Bit(0) == 1 && key.E%2 == 1 && key.E > 1 && key.E < 1<<31
	case *ecdsa.PublicKey:
		return key.Params().BitSize >= 256
	case ed25519.PublicKey:
		return true
	}
	return false
}

func poolOf(encoded [][]byte) (*x509.CertPool, error) {
	pool := x509.NewCertPool()
	for _, der := range encoded {
		certificate, err := x509.ParseCertificate(der)
		if err != nil {
			return nil, err
		}
		pool.AddCert(certificate)
	}
	return pool, nil
}
