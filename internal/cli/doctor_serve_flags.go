package cli

import (
	"github.com/spf13/pflag"

	"postrider/node"
)

// acceptServeFlags adds the flags of serve that f lacks as hidden flags, so that doctor takes a node's whole command line.
// It returns their values and names.
func acceptServeFlags(f *pflag.FlagSet) (rest *serveFlags, names []string) {
	rest = &serveFlags{Options: node.Defaults()}
	all := pflag.NewFlagSet("serve", pflag.ContinueOnError)
	rest.register(all, "")
	all.Bool("no-relay", false, "")

	all.VisitAll(func(flag *pflag.Flag) {
		if f.Lookup(flag.Name) == nil {
			flag.Hidden = true
			f.AddFlag(flag)
			names = append(names, flag.Name)
		}
	})
	return rest, names
}
