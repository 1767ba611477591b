package main

import (
	"github.com/spf13/cobra"

	"github.com/seqsvr/seqsvr/cmd/internal/recovercmd"
	"github.com/seqsvr/seqsvr/node/config"
)

func recoverCommand() *cobra.Command {
	c := &config.Combined{}
	r := recovercmd.OfNode(c)
	return r.Describe(nodeCommand("recover", recovercmd.Short, "", r, c), "seqsvr")
}
