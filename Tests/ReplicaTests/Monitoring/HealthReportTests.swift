import EtcdMessages
import HTTPMessages
import Primitives
import Testing

@testable import Replica

@Suite struct HealthReportTests {
    @Test func alarmsAreReportedUnlessExcluded() {
        func problem(_ alarms: [AlarmType], excluding: [String] = []) -> String? {
            HealthReport.problem(HealthQuery(excludedAlarms: excluding), alarms: alarms, hasLeader: true)
        }
        #expect(problem([]) == nil)
        #expect(problem([.noSpace]) == "ALARM NOSPACE")
        #expect(problem([.corrupt, .noSpace]) == "ALARM CORRUPT")
        #expect(problem([AlarmType(rawValue: 9)]) == "ALARM UNKNOWN")
        #expect(problem([.noSpace], excluding: ["NOSPACE"]) == nil)
        #expect(problem([.noSpace], excluding: ["nospace", "", "CORRUPT"]) == "ALARM NOSPACE")
        #expect(problem([.noSpace, .corrupt], excluding: ["NOSPACE"]) == "ALARM CORRUPT")
        #expect(problem([AlarmType(rawValue: 9)], excluding: ["9"]) == nil)
    }

    @Test func aMissingLeaderIsReportedUnlessTheReadIsSerializable() {
        #expect(
            HealthReport.problem(HealthQuery(isSerializable: false), alarms: [], hasLeader: false)
                == "RAFT NO LEADER")
        #expect(HealthReport.problem(HealthQuery(isSerializable: true), alarms: [], hasLeader: false) == nil)
    }

    @Test func aReadWithoutPermissionIsHealthy() {
        #expect(HealthReport.problem(nil) == nil)
        #expect(HealthReport.problem(.userEmpty) == nil)
        #expect(HealthReport.problem(.permissionDenied) == nil)
        #expect(HealthReport.problem(.timeout) == "RANGE ERROR:etcdserver: request timed out")
    }

    @Test func onlyTheUnhealthyBodyEndsWithALineFeed() {
        let healthy = HealthReport(reason: nil).response
        #expect(healthy.status == 200 && healthy.body.text == #"{"health":"true","reason":""}"#)
        #expect(healthy.fields == [.plainText])
        let unhealthy = HealthReport(reason: #"RANGE ERROR:"<x>""#).response
        #expect(unhealthy.status == 503)
        #expect(
            unhealthy.body.text == #"{"health":"false","reason":"RANGE ERROR:\"\u003cx\u003e\""}"# + "\n")
        #expect(unhealthy.fields == [.plainText, .noSniffing])
    }

    @Test func checksAreListedOnRequestOrWhenOneFails() {
        let good = CheckReport.Outcome(check: .serializableRead, failure: nil)
        let bad = CheckReport.Outcome(check: .dataCorruption, failure: "alarm activated: CORRUPT")
        func response(_ outcomes: [CheckReport.Outcome], _ isVerbose: Bool) -> HTTPResponse {
            CheckReport(outcomes: outcomes, isVerbose: isVerbose).response
        }
        #expect(response([], false).body.text == "ok\n")
        #expect(response([], true).body.text == "ok\n")
        #expect(response([good], false).body.text == "ok\n")
        #expect(response([good], true).body.text == "[+]serializable_read ok\nok\n")
        for isVerbose in [false, true] {
            let failed = response([bad, good], isVerbose)
            #expect(failed.status == 503)
            #expect(
                failed.body.text
                    == "[-]data_corruption failed: alarm activated: CORRUPT\n[+]serializable_read ok\n\n")
        }
    }

    @Test func reasonsAreQuotedLikeInGo() {
        let report = HealthReport(reason: "a\"\\\n\r\t\u{8}\u{c}\u{1}/é\u{2028}&")
        #expect(report.response.body.text.contains(#""a\"\\\n\r\t\b\f\u0001/é\u2028\u0026""#))
    }
}
