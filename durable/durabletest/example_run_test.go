package durabletest_test

import "testing"

func TestExample(t *testing.T) { testUnpaidInvoice(t) }
