package record

// The messages and events of an app's transactions are the records of one run for each key.
const (
	// TxRunPrefix and the key are the text from which RunName derives the name of that run.
	TxRunPrefix = "tx-"

	// TxAgent owns those runs. No node hosts it, so they take no steps and accept no input.
	TxAgent = "postrider-tx"
)
