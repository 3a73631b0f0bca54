// Requests and replies in HTTP/1.1 and the Redis protocol.

package main

import (
	"bufio"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"strconv"
	"strings"
	"time"
)

type codec interface {
	encode(request) []byte
	// decode fails only if the connection does.
	decode(*bufio.Reader, request) (reply, error)
}

type reply struct {
	outcome outcome
	// last is true if the connection must not be reused.
	last bool
}

type httpCodec struct {
	group        string
	sendDeadline bool
	closes       bool
}

func (c httpCodec) encode(r request) []byte {
	method := http.MethodGet
	if r.operation == remove {
		method = http.MethodDelete
	}
	out := make([]byte, 0, 128)
	out = fmt.Appendf(out, "%s /v1/groups/%s/keys/%s HTTP/1.1\r\nHost: localhost\r\n", method, c.group, r.key)
	if c.sendDeadline {
		out = fmt.Appendf(out, "Groupcache-Timeout-Ms: %d\r\n", max(1, time.Until(r.deadline).Milliseconds()))
	}
	return append(out, "\r\n"...)
}

func (c httpCodec) decode(reader *bufio.Reader, r request) (reply, error) {
	response, err := http.ReadResponse(reader, nil)
	if err != nil {
		return reply{}, err
	}
	defer response.Body.Close()
	body, err := io.ReadAll(response.Body)
	if err != nil {
		return reply{}, err
	}
	last := c.closes || response.Close
	if response.StatusCode < http.StatusMultipleChoices {
		return reply{outcome: checkValue(r, body), last: last}, nil
	}
	name := strconv.Itoa(response.StatusCode)
	var problem struct{ Type string }
	if json.Unmarshal(body, &problem) == nil {
		name += "-" + problem.Type[strings.LastIndexAny(problem.Type, "/:#")+1:]
	}
	return reply{outcome: outcome(name), last: last}, nil
}

type redisCodec struct {
	group string
}

func (c redisCodec) encode(r request) []byte {
	command := "GET"
	if r.operation == remove {
		command = "DEL"
	}
	return appendCommand(make([]byte, 0, 48), command, c.group+":"+r.key)
}

func appendCommand(out []byte, words ...string) []byte {
	out = fmt.Appendf(out, "*%d\r\n", len(words))
	for _, word := range words {
		out = fmt.Appendf(out, "$%d\r\n%s\r\n", len(word), word)
	}
	return out
}

func (redisCodec) decode(reader *bufio.Reader, r request) (reply, error) {
	line, err := reader.ReadString('\n')
	if err != nil {
		return reply{}, err
	}
	if line[0] == '-' {
		// The rest of a message may differ from call to call.
		words := strings.Fields(line[1:])
		return reply{outcome: outcome(strings.Join(words[:min(len(words), 4)], "-"))}, nil
	}
	length, err := strconv.Atoi(strings.TrimSpace(line[1:]))
	if line[0] != '$' || err != nil || length < 0 {
		return reply{outcome: checkValue(r, nil)}, nil
	}
	value := make([]byte, length+len("\r\n"))
	if _, err := io.ReadFull(reader, value); err != nil {
		return reply{}, err
	}
	return reply{outcome: checkValue(r, value[:length])}, nil
}
