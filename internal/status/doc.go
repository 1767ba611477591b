// Package status describes the outcome of a request, for both clients and servers.
//
// An error reports its seqpb.Code through a SeqCode method. Any such error means that the request
// was not executed, unless the code is CODE_UNKNOWN_RESULT. An error without a code means that the
// outcome is unknown.
//
// The package also converts between protocol messages and the types of package terms; packages
// router and sets convert their own types. Input from the network is not trusted: counts are
// bounded, and an invalid message is rejected as a whole.
package status
