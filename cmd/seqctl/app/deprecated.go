package app

import (
	"errors"

	"github.com/google/uuid"
)

// RequestID is a flag value that holds a UUID; zero for none.
//
// Deprecated: use client.ParseRequestID, which accepts any text.
type RequestID [16]byte

func (id *RequestID) String() string {
	if *id == (RequestID{}) {
		return ""
	}
	return uuid.UUID(*id).String()
}

// Type implements pflag.Value.
func (id *RequestID) Type() string { return "UUID" }

// Set implements pflag.Value.
func (id *RequestID) Set(text string) error {
	u, err := uuid.Parse(text)
	if err != nil || u == uuid.Nil {
		return errors.New("want a UUID other than zero, like 6f1c1a52-3b0e-4a3c-9d55-0a9b6f2b7c11")
	}
	*id = RequestID(u)
	return nil
}
