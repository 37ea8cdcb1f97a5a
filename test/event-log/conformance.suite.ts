import { describeConsumer } from "./consumer.suite.ts";
import { describeDeadLetters } from "./dead-letters.suite.ts";
import { describeGroups } from "./groups.suite.ts";
import { type LogHarness } from "../support/event-log/harness.ts";
import { describeProducer } from "./producer.suite.ts";
import { describeReading } from "./reading.suite.ts";
import { describeTopics } from "./topics.suite.ts";

/** States what every implementation of the event log must do. */
export function describeEventLog(harness: LogHarness): void {
  describeProducer(harness);
  describeConsumer(harness);
  describeGroups(harness);
  describeReading(harness);
  describeTopics(harness);
  describeDeadLetters(harness);
}
