package base

// RepeatedSummary is the summary of a rescale plan whose request had been sent before. The plan
// itself is not stored, so a caller that has seen it in a dry run should keep that.
const RepeatedSummary = "an earlier attempt of this request has started the operation"

// CandidateUnreachable is in the hint of a refusal whose new node does not answer, and may still be starting.
const CandidateUnreachable = "cannot be reached from node"
