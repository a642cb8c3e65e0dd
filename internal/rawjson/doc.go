// Package rawjson scans and appends JSON without changing its bytes. Decoding a user's JSON and encoding it again would
// change large integers, escapes and white space.
package rawjson
