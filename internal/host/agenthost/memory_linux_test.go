package agenthost

import (
	"testing"
	"testing/fstest"
)

func TestMemoryIsLimitedByTheOwnCgroupAndItsAncestors(t *testing.T) {
	t.Parallel()
	const v2, v1 = " /cg rw shared:9 - cgroup2 none rw", " /cg rw - cgroup none rw,cpu,memory"
	type files = map[string]string
	for name, c := range map[string]struct {
		groups, mount string
		files         files
		want          int64
	}{
		"no cgroups":    {"", "", nil, 1024},
		"high limit":    {"0::/", "/" + v2, files{"memory.max": "2048"}, 1024},
		"unit":          {"0::/a/b:c", "/" + v2, files{"a/b:c/memory.max": "5", "a/memory.max": "7"}, 5},
		"slice":         {"0::/a/b", "/" + v2, files{"a/b/memory.max": "max", "a/memory.max": "7"}, 7},
		"namespace":     {"0::/", "/" + v2, files{"memory.max": "5", "a/memory.max": "1"}, 5},
		"no namespace":  {`0::/a\x2d/b`, `/a\134x2d` + v2, files{"b/memory.max": "5", "memory.max": "7"}, 5},
		"outside mount": {"0::/../a", "/" + v2, files{"memory.max": "5", "a/memory.max": "1"}, 5},
		"v1 unit": {"3:pids:/b\n2:cpu,memory:/a\n0::/b", "/" + v1,
			files{"a/memory.limit_in_bytes": "5", "b/memory.limit_in_bytes": "1"}, 5},
		"v1 hidden ancestor": {"2:cpu,memory:/a/b", "/a/b" + v1,
			files{"memory.limit_in_bytes": "9223372036854771712", "memory.stat": "rss 1\nhierarchical_memory_limit 5"}, 5},
	} {
		root := fstest.MapFS{
			"proc/meminfo":        {Data: []byte("MemTotal: 1 kB\n")},
			"proc/self/cgroup":    {Data: []byte(c.groups + "\n")},
			"proc/self/mountinfo": {Data: []byte("1 0 8:1 / / rw - ext4 /dev/sda1 rw\n2 1 0:9 " + c.mount + "\n")},
		}
		for path, text := range c.files {
			root["cg/"+path] = &fstest.MapFile{Data: []byte(text + "\n")}
		}

		if got := totalMemory(root); got != c.want {
			t.Errorf("%s: got %d, want %d", name, got, c.want)
		}
	}
}
