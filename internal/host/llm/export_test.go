package llm

// Fixtures for the tests that run a whole node. Those are in package llm_test, because package node imports this one.

const PayTool = payTool

var (
	ServerErrors = serverErrors
	FixtureTools = testTools
	FixtureAgent = newAgent
	Contains     = contains
)
