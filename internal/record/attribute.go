package record

// attr enumerates the attributes that ParseCloudEvent recognizes.
type attr int

const (
	aSpecversion attr = iota
	aID
	aSource
	aType
	aSubject
	aTime
	aDatacontenttype
	aSequence
	aPartitionkey
	aPrevlsn
	aBranchgen
	aNodeepoch
	aNodedb
	aConfirmedepoch
	aStep
	aCorrelationid
	aCausationid
	aTraceparent
	aRecordedtime
	aToagent
	aTorun
	aInputid
	aHops
	aExpirytime
	aInputattributes
	aDataBase64
	aData // not stored in envelope.text
	numAttrs
)

var attrNames = [numAttrs]string{
	"specversion", "id", "source", "type", "subject", "time", "datacontenttype", "sequence", "partitionkey", "prevlsn",
	"branchgen", "nodeepoch", "nodedb", "confirmedepoch", "step", "correlationid", "causationid", "traceparent",
	"recordedtime", "toagent", "torun", "inputid", "hops", "expirytime", "inputattributes", "data_base64", "data",
}

// isExtension reports whether an agent receives the attribute of an external event among the extensions. It does not receive
// the attributes that the input has in another form, or those that control its delivery.
func (a attr) isExtension() bool {
	switch a {
	case aSpecversion, aID, aSource, aType, aSubject, aTime, aDatacontenttype, aData, aDataBase64, aToagent, aTorun, aInputid, aExpirytime:
		return false
	}
	return true
}

// mayBeEmpty reports whether an empty string in an external event means that the attribute is absent. Many senders write
// unset fields that way. It does not apply to the attributes that address or identify an input, where an empty value would
// silently send the input to another run.
func (a attr) mayBeEmpty() bool {
	switch a {
	case aSubject, aTime, aDatacontenttype, aCorrelationid, aCausationid, aTraceparent, aExpirytime:
		return true
	}
	return false
}

func attrOf(name []byte) (attr, bool) {
	switch string(name) {
	case "specversion":
		return aSpecversion, true
	case "id":
		return aID, true
	case "source":
		return aSource, true
	case "type":
		return aType, true
	case "subject":
		return aSubject, true
	case "time":
		return aTime, true
	case "datacontenttype":
		return aDatacontenttype, true
	case "sequence":
		return aSequence, true
	case "partitionkey":
		return aPartitionkey, true
	case "prevlsn":
		return aPrevlsn, true
	case "branchgen":
		return aBranchgen, true
	case "nodeepoch":
		return aNodeepoch, true
	case "nodedb":
		return aNodedb, true
	case "confirmedepoch":
		return aConfirmedepoch, true
	case "step":
		return aStep, true
	case "correlationid":
		return aCorrelationid, true
	case "causationid":
		return aCausationid, true
	case "traceparent":
		return aTraceparent, true
	case "recordedtime":
		return aRecordedtime, true
	case "toagent":
		return aToagent, true
	case "torun":
		return aTorun, true
	case "inputid":
		return aInputid, true
	case "hops":
		return aHops, true
	case "expirytime":
		return aExpirytime, true
	case "inputattributes":
		return aInputattributes, true
	case "data_base64":
		return aDataBase64, true
	case "data":
		return aData, true
	}
	return 0, false
}
