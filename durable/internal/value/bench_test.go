package value_test

import (
	"testing"
	"time"

	"postrider/durable/internal/value"
)

func BenchmarkOrder(b *testing.B) {
	order := Order{By: "ann", ID: "order-1", Paid: true, At: time.Unix(1_900_000_000, 0).UTC(), Gifts: map[string]Item{"a": {}}}
	for i := range 10 {
		order.Items = append(order.Items, Item{SKU: "sku-0000", Count: i})
	}
	data := value.MustEncode(order)

	for _, c := range []struct {
		name string
		f    func()
	}{
		{"encode", func() { _, _ = value.Encode(order) }},
		{"checksum", func() { value.Checksum(order) }},
		{"new", func() { _ = value.DecodeNew(data, new(Order)) }},
		{"stored", func() { _ = value.Decode(data, new(Order)) }},
	} {
		b.Run(c.name, func(b *testing.B) {
			b.ReportAllocs()
			for b.Loop() {
				c.f()
			}
		})
	}
}
