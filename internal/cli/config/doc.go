// Package config declares the settings of nodes, relays and folds, and turns them into the options of package node.
//
// Each setting is declared once, in a file named settings_*.go. Its flag, variable, help, man page entry and completion
// come from that declaration. Bind gives a command its flags, Settings.Parse checks their values and combinations, and
// Settings.NodeOptions turns them into options, which package node validates. serve, dev, relay and doctor all take
// these steps, so they refuse the same settings for the same cause. TestDoctorAgreesWithServe.
//
// The package also reads the environment for all other commands; see AllowVariables.
package config
