import { Code, type ConnectError } from "@connectrpc/connect";
import { formatConsumerName, parseConsumerName } from "#core/consumers/name.ts";
import { type DesiredState, type GroupRejection } from "#core/consumers/state.ts";
import { quote } from "#core/violations.ts";
import { type Violation, type Reason } from "#core/reason.ts";
import { type GroupControl } from "#postgres/consumers/control.ts";
import { throwIfInvalid, toConnectError } from "../rpc/errors.ts";

const MAX_WAIT_MS = 60_000;

/** What the requests that change a group have in common. */
export interface ControlRequest {
  readonly name: string;
  readonly wait?: { readonly seconds: bigint; readonly nanos: number } | undefined;
}

/** The group and the wait, in milliseconds, that a request names. */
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
    reject(`It is not possible to wait for ${millis / 1_000} s: give 0 to ${MAX_WAIT_MS / 1_000} s.`);
  else if (nanos < 0 || nanos >= 1e9) reject(`It has ${nanos} nanos: give 0 to 999999999.`);
  throwIfInvalid(violations);
  return { group: group.ok ? group.value : "", wait: millis };
}

/** The group that a resource name is of. */
export function readName(name: string): string {
  return readControlRequest({ name }).group;
}

/** The error of a group that Weir does not know. */
export function notFound(group: string): ConnectError {
  return toConnectError({
    code: Code.NotFound,
    reason: "CONSUMER_NOT_FOUND",
    message: `Weir knows nothing of a consumer group ${quote(group)}: ListConsumers has those that there are.`,
  });
}

const REJECTIONS: Readonly<Record<GroupRejection, string>> = {
  CONSUMER_STOPPED: "is stopped. StartConsumer starts it where it was, RestartConsumer elsewhere",
  RESTART_OPEN:
    "is being restarted: GetConsumer tells how far that is. Wait for its end, or give it up with StopConsumer",
  RESTART_ENDED: "is not being restarted any more",
};

/** The error of a command that a group does not take as it is. */
export function commandRejected(group: string, reason: GroupRejection): ConnectError {
  const name = formatConsumerName(group);
  return toConnectError({
    code: Code.FailedPrecondition,
    reason,
    message: `${name} ${REJECTIONS[reason]}.`,
    metadata: { consumer: name },
  });
}

/** Why a group does not come to what it was told, by what it is to do in its place. */
const SUPERSEDED_REASONS: Readonly<Record<DesiredState, Reason>> = {
  RUNNING: "GROUP_HAS_MEMBERS",
  PAUSED: "CONSUMER_STOPPED",
  STOPPED: "CONSUMER_STOPPED",
  RESTARTING: "RESTART_OPEN",
};

/** The error of a command that is waited for, once the group was told something else. */
export function superseded(group: string, { desired, changedBy = "" }: GroupControl): ConnectError {
  const name = formatConsumerName(group);
  return toConnectError({
    code: Code.FailedPrecondition,
    reason: SUPERSEDED_REASONS[desired],
    message: `${name} was told something else meanwhile: it is to be ${desired}, as ${changedBy} said. This command does not stand any more.`,
    metadata: { consumer: name, desired_state: desired, changed_by: changedBy },
  });
}
