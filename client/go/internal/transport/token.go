// Bearer tokens: fixed, reloaded from a file, or from the environment.

package transport

import (
	"errors"
	"fmt"
	"os"
	"strings"
	"sync"
	"time"
)

const (
	tokenReloadInterval = time.Second
	tokenVariable       = "GROUPCACHE_TOKEN"
)

type tokenSource struct {
	file string

	mu     sync.Mutex
	token  string
	readAt time.Time
}

func newTokenSource(token, file string) (*tokenSource, error) {
	var err error
	switch {
	case token != "" && file != "":
		err = errors.New("set either Token or TokenFile, not both")
	case token != "":
		token, err = parseToken(token)
	case file != "":
		token, err = readToken(file)
	default:
		token, err = tokenFromEnvironment()
	}
	if err != nil {
		return nil, err
	}
	return &tokenSource{file: file, token: token, readAt: time.Now()}, nil
}

// current returns the last valid token, or "" if there is none.
func (s *tokenSource) current() string {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.file != "" && time.Since(s.readAt) >= tokenReloadInterval {
		s.readAt = time.Now()
		if token, err := readToken(s.file); err == nil {
			s.token = token
		}
	}
	return s.token
}

// tokenFromEnvironment returns "" if there is none.
func tokenFromEnvironment() (string, error) {
	text := os.Getenv(tokenVariable)
	if strings.TrimSpace(text) == "" {
		return "", nil
	}
	token, err := parseToken(text)
	if err != nil {
		return "", fmt.Errorf("%s: %w", tokenVariable, err)
	}
	return token, nil
}

func readToken(file string) (string, error) {
	text, err := os.ReadFile(file)
	if err != nil {
		return "", fmt.Errorf("reading the token: %w", err)
	}
	return parseToken(string(text))
}

func parseToken(text string) (string, error) {
	token := strings.TrimSpace(strings.TrimPrefix(text, "\uFEFF"))
	if token == "" || strings.ContainsFunc(token, func(r rune) bool { return r <= ' ' || r > '~' }) {
		return "", errors.New("invalid token: must be non-empty printable ASCII without spaces")
	}
	return token, nil
}
