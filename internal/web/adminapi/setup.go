package adminapi

import (
	"context"

	"postrider/internal/ops"
)

func (a *API) showStatus(*request) operation {
	return func(ctx context.Context) ([]byte, error) {
		s, err := ops.ReadSetup(ctx, a.store)
		if err != nil {
			return nil, err
		}
		return s.JSON(), nil
	}
}
