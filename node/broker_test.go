package node

import "testing"

func TestInboundCredentialsReplaceOnlyTheirOwnKind(t *testing.T) {
	t.Parallel()
	b := Broker{User: "n", PasswordFile: "n.password", CertFile: "n.crt", KeyFile: "n.key"}
	for inbound, want := range map[Credentials]Credentials{
		{}:                                        {"n", "n.password", "n.crt", "n.key"},
		{User: "in"}:                              {"in", "", "n.crt", "n.key"},
		{User: "in", PasswordFile: "in.password"}: {"in", "in.password", "n.crt", "n.key"},
		{CertFile: "in.crt", KeyFile: "in.key"}:   {"n", "n.password", "in.crt", "in.key"},
	} {
		b.Inbound = inbound
		o := b.ForInbound().clientOptions()
		if got := (Credentials{o.Username, o.PasswordFile, o.CertFile, o.KeyFile}); got != want {
			t.Errorf("with %+v: got %+v, want %+v", inbound, got, want)
		}
	}
}
