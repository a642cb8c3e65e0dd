// Package llm is an agent that a Markdown file describes and a language model drives.
package llm
