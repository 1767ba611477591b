package client_test

import (
	"strings"
	"testing"

	"github.com/google/uuid" // an independent implementation of version 5, which the standard library lacks

	"github.com/seqsvr/seqsvr/client"
)

func TestParseRequestIDKeepsUUIDsAndHashesOtherText(t *testing.T) {
	const id = "6f1c1a52-3b0e-4a3c-9d55-0a9b6f2b7c11"
	for _, text := range []string{id, strings.ToUpper(id), "{" + id + "}", "urn:uuid:" + id, "URN:uuid:" + id, strings.ReplaceAll(id, "-", "")} {
		if got, err := client.ParseRequestID(text); err != nil || got != uuid.MustParse(id) {
			t.Errorf("%s: got %x, %v", text, got, err)
		}
	}
	namespace := uuid.MustParse("5e951d00-7a3c-4b6e-9f12-c84d0b7e2a65")
	for _, text := range []string{"01ARZ3NDEKTSV4RRFFQ69G5FAV", "order-2026-17", "0", "17", "017", " 17", "订单", "a" + id + "1", id + "\n", id[:32], "{" + id, "urn:uuid:" + strings.ReplaceAll(id, "-", ""), "urn:uuid:{" + id + "}", strings.Repeat("x", 255)} {
		if got, err := client.ParseRequestID(text); err != nil || got != uuid.NewSHA1(namespace, []byte(text)) {
			t.Errorf("%q: got %x, %v", text, got, err)
		}
	}
	for _, text := range []string{"", uuid.Nil.String(), strings.Repeat("x", 256)} {
		if got, err := client.ParseRequestID(text); err == nil {
			t.Errorf("%q: got %x, want an error", text, got)
		}
	}
}
