package devbroker

// SubscribeRate is a value for mqtt.Options.SubscribeRate that causes no pauses, since this broker has no such limit.
const SubscribeRate = 1000
