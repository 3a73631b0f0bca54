// The servers' self-signed certificate.

package main

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"errors"
	"os"
	"path/filepath"
	"time"
)

const (
	certificateFile = "tls.crt"
	keyFile         = "tls.key"
	serverName      = "cache.test"
)

// writeCertificate returns the configuration of clients that trust it.
func writeCertificate(directory string) (*tls.Config, error) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return nil, err
	}
	template := &x509.Certificate{
		Subject:   pkix.Name{CommonName: serverName},
		DNSNames:  []string{serverName},
		NotBefore: time.Now().Add(-time.Hour),
		NotAfter:  time.Now().Add(24 * time.Hour),
	}
	certificateDER, err := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	if err != nil {
		return nil, err
	}
	keyDER, err := x509.MarshalPKCS8PrivateKey(key)
	if err != nil {
		return nil, err
	}
	certificatePEM := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: certificateDER})
	keyPEM := pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: keyDER})
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(certificatePEM)
	// A post-quantum key share for each attempt to connect would make the callers the bottleneck.
	config := &tls.Config{RootCAs: roots, ServerName: serverName, CurvePreferences: []tls.CurveID{tls.X25519}}
	return config, errors.Join(
		os.WriteFile(filepath.Join(directory, certificateFile), certificatePEM, 0o600),
		os.WriteFile(filepath.Join(directory, keyFile), keyPEM, 0o600),
	)
}
