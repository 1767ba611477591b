{{ include "seqsvr.disruptionBudget" . }}
