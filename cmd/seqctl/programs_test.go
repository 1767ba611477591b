package main

import (
	"strings"
	"testing"

	"github.com/seqsvr/seqsvr/internal/testkit/servers"
)

// TestWithPrograms has the tests that start programs. A child holds copies of this process's listeners until it
// executes its program, so a node that restarts meanwhile would find its port in use. These tests therefore run
// beside each other but beside no others, and none of them restarts a node.
func TestWithPrograms(t *testing.T) {
	t.Run("AdvanceImportAndRestoreNeverDecreaseCounters", testAdvanceImportAndRestoreNeverDecreaseCounters)
	t.Run("RedisCutoverCommandsInRandomOrderIssueNoDuplicates", testRedisCutoverCommandsInRandomOrderIssueNoDuplicates)
	t.Run("RandomRedisRollbacksNeverRepeatNumbersIssuedBySeqsvr", testRandomRedisRollbacksNeverRepeatNumbersIssuedBySeqsvr)
	t.Run("CutoverStartRunsPreflightChecks", testCutoverStartRunsPreflightChecks)
	t.Run("CutoverMovesEveryKindOfKey", testCutoverMovesEveryKindOfKey)
	t.Run("CutoverDetectsRedisRestartedFromOldSnapshot", testCutoverDetectsRedisRestartedFromOldSnapshot)
	t.Run("CutoverContinuesFromCopiedCountersAfterRedisIsFlushed", testCutoverContinuesFromCopiedCountersAfterRedisIsFlushed)
	t.Run("SwitchingBackToRedisWarnsIfRedisMayHaveLostKeys", testSwitchingBackToRedisWarnsIfRedisMayHaveLostKeys)
	t.Run("RedisDataLossAfterSwitchingBackRepeatsNoNumbers", testRedisDataLossAfterSwitchingBackRepeatsNoNumbers)
	t.Run("CutoverRepeatsNoNumbersAfterFailoverToStaleReplica", testCutoverRepeatsNoNumbersAfterFailoverToStaleReplica)
	t.Run("CutoverSurvivesFailoverAndLossOfRedis", testCutoverSurvivesFailoverAndLossOfRedis)
	t.Run("CutoverStartRejectsUnrelatedRedisServer", testCutoverStartRejectsUnrelatedRedisServer)
	t.Run("CounterNeverDropsBelowValueAlreadyReadDuringCutover", testCounterNeverDropsBelowValueAlreadyReadDuringCutover)
	t.Run("RedisMigrationStatusWarnsIfSomeKeysWereNotTransferred", testRedisMigrationStatusWarnsIfSomeKeysWereNotTransferred)
	t.Run("CutoverFromRedisWithAPrivateCA", testCutoverFromRedisWithAPrivateCA)
	t.Run("RedisClientsContinueCountersImportedFromRedis", testRedisClientsContinueCountersImportedFromRedis)
	t.Run("ImportFromRedisWithTLSAndAReadOnlyUser", testImportFromRedisWithTLSAndAReadOnlyUser)
	t.Run("ImportWorksGivenRedisReplicaOrSentinelAddress", testImportWorksGivenRedisReplicaOrSentinelAddress)
	t.Run("ImportFromRedisCluster", testImportFromRedisCluster)
	t.Run("ImportCanBeRunAgainAfterAFailoverDuringItsScan", testImportCanBeRunAgainAfterAFailoverDuringItsScan)
	t.Run("ImportWarnsOfDatabasesThatShareASpace", testImportWarnsOfDatabasesThatShareASpace)
	t.Run("ImportReadsRedisCountersFrozenByCutover", testImportReadsRedisCountersFrozenByCutover)
	for name, test := range platformTestsWithPrograms {
		t.Run(name, test)
	}
}

// platformTestsWithPrograms is filled by the files of one operating system.
var platformTestsWithPrograms = map[string]func(*testing.T){}

func startRedis(t *testing.T, options ...string) *servers.Redis {
	t.Helper()
	if !strings.HasPrefix(t.Name(), "TestWithPrograms/") {
		t.Fatal("a test that starts a program belongs in TestWithPrograms")
	}
	return servers.StartRedis(t, options...)
}
