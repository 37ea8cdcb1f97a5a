import { Code, type ConnectError } from "@connectrpc/connect";
import { formatConsumerName, parseConsumerName } from "#core/consumers/name.ts";
import { type DesiredState, type GroupRejection } from "#core/consumers/state.ts";
import { quote } from "#core/violations.ts";
import { type Violation, type Reason } from "#core/reason.ts";
import { type GroupControl } from "#postgres/consumers/control.ts";
import { throwIfInvalid, toConnectError } from "../rpc/errors.ts";

const MAX_WAIT_MS = 60_000;

/** The fields shared by requests that change a group. */
export interface ControlRequest {
  readonly name: string;
  readonly wait?: { readonly seconds: bigint; readonly nanos: number } | undefined;
}

/** Validates a request and returns its group and its wait in milliseconds. */
export function readControlRequest({ name, wait }: ControlRequest): {
  readonly group: string;
  readonly wait: number;
} {
  const group = parseConsumerName(name);
  const violations: Violation[] = group.ok ? [] : [...group.violations];
  const { seconds, nanos } = wait ?? { seconds: 0n, nanos: 0 };
  const millis = Number(seconds) * 1_000 + nanos / 1e6;
  const reject = (description: string): number =>
    violations.push({ field: "wait", reason: "INVALID_REQUEST", description });
  if (millis < 0 || millis > MAX_WAIT_MS)
    reject(`Cannot wait for ${millis / 1_000} s. Use 0 to ${MAX_WAIT_MS / 1_000} s.`);
  else if (nanos < 0 || nanos >= 1e9) reject(`nanos is ${nanos}. Use 0 to 999999999.`);
  throwIfInvalid(violations);
  return { group: group.ok ? group.value : "", wait: millis };
}

/** Validates a resource name and returns its group. */
export function readName(name: string): string {
  return readControlRequest({ name }).group;
}

/** The error for an unknown group. */
export function notFound(group: string): ConnectError {
  return toConnectError({
    code: Code.NotFound,
    reason: "CONSUMER_NOT_FOUND",
    message: `The consumer group ${quote(group)} was not found. Use ListConsumers (weir consumers list) to see the known groups.`,
  });
}

const REJECTIONS: Readonly<Record<GroupRejection, string>> = {
  CONSUMER_STOPPED:
    "is stopped. Use StartConsumer (weir consumers start) to continue at its current offsets, or RestartConsumer (weir consumers restart) to choose others",
  RESTART_OPEN:
    "is being restarted. Follow the progress with GetConsumer (weir consumers show), or abandon the restart with StopConsumer (weir consumers stop)",
  RESTART_ENDED: "is no longer being restarted",
};

/** The error for a command that is not allowed in the group's current state. */
export function commandRejected(group: string, reason: GroupRejection): ConnectError {
  const name = formatConsumerName(group);
  return toConnectError({
    code: Code.FailedPrecondition,
    reason,
    message: `${name} ${REJECTIONS[reason]}.`,
    metadata: { consumer: name },
  });
}

/** The reason code for a superseded command, by the new desired state. */
const SUPERSEDED_REASONS: Readonly<Record<DesiredState, Reason>> = {
  RUNNING: "GROUP_HAS_MEMBERS",
  PAUSED: "CONSUMER_STOPPED",
  STOPPED: "CONSUMER_STOPPED",
  RESTARTING: "RESTART_OPEN",
};

/** The error for a waiting command that a later command has superseded. */
export function superseded(group: string, { desired, changedBy = "" }: GroupControl): ConnectError {
  const name = formatConsumerName(group);
  return toConnectError({
    code: Code.FailedPrecondition,
    reason: SUPERSEDED_REASONS[desired],
    message: `This command was superseded: ${changedBy} set the desired state of ${name} to ${desired}.`,
    metadata: { consumer: name, desired_state: desired, changed_by: changedBy },
  });
}
