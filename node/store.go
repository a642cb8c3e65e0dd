package node

import (
	"cmp"
	"context"
	"log/slog"

	"postrider/internal/sqlite"
)

// Store is the database handle that packages query and admin take. Get one from Node.Store or OpenStore.
type Store = sqlite.Store

// StoreOptions configure OpenStore.
type StoreOptions struct {
	ReadOnly bool         // enough for package query; without it, a database of an older version is upgraded
	Logger   *slog.Logger // default slog.Default()
}

// OpenStore opens an existing node database without hosting agents, as the postrider command does to inspect or change
// runs. The node may be running in another process. The caller must call the store's Close method.
//
// It returns ErrNoDatabase if there is no file at path.
func OpenStore(ctx context.Context, path string, o StoreOptions) (*Store, error) {
	if path == "" {
		return nil, errNoPath
	}

	return sqlite.Open(ctx, path, sqlite.NodeSchema("", path), sqlite.Options{
		ReadOnly: o.ReadOnly,
		Logger:   cmp.Or(o.Logger, Defaults().Logger),
	})
}
