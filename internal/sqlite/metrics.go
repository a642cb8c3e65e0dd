package sqlite

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"time"

	"github.com/prometheus/client_golang/prometheus"
)

var (
	descBytes = prometheus.NewDesc("postrider_store_bytes", "Size of the database, without its write-ahead log.", nil, nil)
	descWAL   = prometheus.NewDesc("postrider_store_wal_bytes", "Size of the database's write-ahead log.", nil, nil)
	descFree  = prometheus.NewDesc("postrider_store_free_bytes", "Free space on the database's file system.", nil, nil)
)

// Describe implements prometheus.Collector.
func (s *Store) Describe(ch chan<- *prometheus.Desc) {
	ch <- descBytes
	ch <- descWAL
	ch <- descFree
}

// Collect implements prometheus.Collector. It measures the sizes on each scrape, without opening the files directly.
func (s *Store) Collect(ch chan<- prometheus.Metric) {
	ctx, cancel := context.WithTimeout(context.Background(), 5*time.Second)
	defer cancel()
	gauge := func(desc *prometheus.Desc, value float64, err error) {
		if err != nil {
			ch <- prometheus.NewInvalidMetric(desc, err)
			return
		}
		ch <- prometheus.MustNewConstMetric(desc, prometheus.GaugeValue, value)
	}
	var size int64
	err := s.Get(ctx, "SELECT (SELECT page_count FROM pragma_page_count) * (SELECT page_size FROM pragma_page_size)", nil, &size)
	gauge(descBytes, float64(size), err)
	var wal int64
	fi, err := os.Stat(s.path + "-wal")
	if err == nil {
		wal = fi.Size()
	} else if errors.Is(err, fs.ErrNotExist) {
		err = nil
	}
	gauge(descWAL, float64(wal), err)
	free, _, err := s.Disk()
	gauge(descFree, free, err)
}
