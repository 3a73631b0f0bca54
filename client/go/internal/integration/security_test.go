// TLS and tokens.

//go:build linux

package integration

import (
	"context"
	"crypto/ed25519"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"strings"
	"testing"
	"time"

	groupcache "groupcache.example/client/go"
	"groupcache.example/client/go/mailgun"
)

const (
	readerToken  = "reader-0123456789abcdef"
	removerToken = "remover-0123456789abcdef"
	setterToken  = "setter-0123456789abcdef"
	access       = `
access:
  secretName: tokens
  tokens:
    - { name: reader, groups: [users], verbs: [Get] }
    - { name: remover, verbs: [Remove] }
    - { name: setter, verbs: [Get, Set] }
`
)

// writeCertificate writes a self-signed certificate for serviceName, and returns a pool that trusts it.
func writeCertificate(t *testing.T, directory string) *x509.CertPool {
	public, private, err := ed25519.GenerateKey(rand.Reader)
	ok(t, err)
	template := &x509.Certificate{
		DNSNames:  []string{serviceName},
		NotBefore: time.Now().Add(-time.Hour),
		NotAfter:  time.Now().Add(time.Hour),
	}
	template.Subject.CommonName = serviceName
	certificate := call(x509.CreateCertificate(rand.Reader, template, template, public, private)).succeeds(t)
	key := call(x509.MarshalPKCS8PrivateKey(private)).succeeds(t)
	writeFile(t, directory, "tls.crt", string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: certificate})))
	writeFile(t, directory, "tls.key", string(pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: key})))
	roots := x509.NewCertPool()
	roots.AddCert(call(x509.ParseCertificate(certificate)).succeeds(t))
	return roots
}

// writeTokens returns the flag for the tokens of access.
func writeTokens(t *testing.T) string {
	tokens := t.TempDir()
	writeFile(t, tokens, "reader", readerToken)
	writeFile(t, tokens, "remover", removerToken)
	writeFile(t, tokens, "setter", setterToken)
	return "--token-dir=" + tokens
}

func TestTheTokenOfTheEnvironmentIsUsedUnlessThereIsAnOption(t *testing.T) {
	c := startCluster(t, 2, access, writeTokens(t))
	t.Setenv("GROUPCACHE_TOKEN", " "+setterToken+"\n")
	accepted := c.connect(groupcache.Config{})
	file := writeFile(t, t.TempDir(), "token", removerToken)
	for _, config := range []groupcache.Config{{Token: removerToken}, {TokenFile: file}} {
		ok(t, usersOf(c.newClient(config)).Remove(t.Context(), "k"))
	}

	group := mailgun.NewGroup("rows", 1<<20, mailgun.GetterFunc(func(_ context.Context, _ string, to mailgun.Sink) error {
		return to.SetString("loaded", time.Time{})
	}))
	defer mailgun.DeregisterGroup("rows")
	mailgun.SetClient(accepted)
	ok(t, group.Get(t.Context(), "k", mailgun.StringSink(new(string))))
	call(rowsOf(accepted).Get(t.Context(), "k")).returns(t, "loaded")

	// The fallback to the getter must not hide a refusal.
	t.Setenv("GROUPCACHE_TOKEN", " \n")
	mailgun.SetClient(c.newClient(groupcache.Config{}))
	waitFor(t, "the node's refusal", func() bool {
		err := group.Get(t.Context(), "k", mailgun.StringSink(new(string)))
		return errors.Is(err, groupcache.ErrUnauthenticated) && strings.Contains(err.Error(), "token")
	})
}

func TestAnAddressWithHTTPSFindsAllNodes(t *testing.T) {
	t.Parallel()
	certificates := t.TempDir()
	trusting := &tls.Config{RootCAs: writeCertificate(t, certificates)}
	c := startCluster(t, 2, "", "--data-tls-dir="+certificates)
	client := c.connect(groupcache.Config{Address: "https://" + serviceName + ":" + c.port, TLS: trusting})
	equal(t, client.Stats().Connections, 2)
}

func TestTLSAndTokens(t *testing.T) {
	t.Parallel()
	certificates := t.TempDir()
	trusting := &tls.Config{RootCAs: writeCertificate(t, certificates)}
	c := startCluster(t, 1, access, "--data-tls-dir="+certificates, writeTokens(t))
	byIP := c.nodes[0].ip + ":" + c.port

	t.Run("a refused client is told why", func(t *testing.T) {
		for _, test := range []struct {
			client *groupcache.Client
			kind   error
			cause  string
		}{
			{c.newClient(groupcache.Config{TLS: trusting}), groupcache.ErrUnauthenticated, "token"},
			{c.newClient(groupcache.Config{TLS: trusting, Token: "wrong"}), groupcache.ErrUnauthenticated, "token"},
			{c.newClient(groupcache.Config{TLS: trusting, Address: byIP}), groupcache.ErrUnavailable, "IP SANs"},
			{c.newClient(groupcache.Config{Address: "https://" + serviceName + ":" + c.port}), groupcache.ErrUnavailable, "x509"},
			{c.newClient(groupcache.Config{}), groupcache.ErrUnavailable, "TLS"},
		} {
			// On a busy machine, the first handshake can time out.
			waitFor(t, "an error about "+test.cause, func() bool {
				_, err := usersOf(test.client).Get(t.Context(), "k")
				return errors.Is(err, test.kind) && strings.Contains(err.Error(), test.cause)
			})
			test.client.Close()
		}
	})

	t.Run("a token has only its rights", func(t *testing.T) {
		named := &tls.Config{RootCAs: trusting.RootCAs, ServerName: serviceName}
		client := c.newClient(groupcache.Config{Address: byIP, TLS: named, Token: readerToken})
		call(usersOf(client).Get(t.Context(), "k")).returns(t, "k#1")
		is(t, usersOf(client).Remove(t.Context(), "k"), groupcache.ErrPermissionDenied)
		call(notesOf(client).Get(t.Context(), "k")).fails(t, groupcache.ErrPermissionDenied)
		call(notesOf(client).Add(t.Context(), "k", 1)).fails(t, groupcache.ErrPermissionDenied)
	})

	t.Run("a repeat needs only the right of its call, and is lost without it", func(t *testing.T) {
		client := c.connect(groupcache.Config{TLS: trusting, Token: setterToken})
		users := usersOf(client)
		ok(t, users.Set(t.Context(), "set", "old"))
		is(t, users.Remove(t.Context(), "refused"), groupcache.ErrPermissionDenied)
		is(t, users.Remove(canceled(), "removed"), context.Canceled)
		is(t, users.Set(canceled(), "set", "new"), context.Canceled)
		awaitRepeats(t, client)
		call(users.Get(t.Context(), "set")).returns(t, "set#1")
		equal(t, client.Stats().LostRemovals, 1)
	})

	t.Run("a changed token file takes effect", func(t *testing.T) {
		directory := t.TempDir()
		file := writeFile(t, directory, "token", removerToken+"\r\n")
		users := usersOf(c.newClient(groupcache.Config{TLS: trusting, TokenFile: file}))
		ok(t, users.Remove(t.Context(), "k"))
		call(users.Get(t.Context(), "k")).fails(t, groupcache.ErrPermissionDenied)
		writeFile(t, directory, "token", readerToken)
		waitFor(t, "the new token", func() bool { return call(users.Get(t.Context(), "k")).err == nil })
	})
}
