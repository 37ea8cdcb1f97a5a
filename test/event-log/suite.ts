import { describeConsumer } from "./consumer.ts";
import { describeDeadLetters } from "./dead-letters.ts";
import { describeGroups } from "./groups.ts";
import { type LogHarness } from "./harness.ts";
import { describeProducer } from "./producer.ts";
import { describeReading } from "./reading.ts";
import { describeTopics } from "./topics.ts";

/** States what every implementation of the event log must do. */
export function describeEventLog(harness: LogHarness): void {
  describeProducer(harness);
  describeConsumer(harness);
  describeGroups(harness);
  describeReading(harness);
  describeTopics(harness);
  describeDeadLetters(harness);
}
