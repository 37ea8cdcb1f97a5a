import { type Duration } from "@bufbuild/protobuf/wkt";
import { Code, type ConnectError } from "@connectrpc/connect";
import { formatConsumerName, NOT_A_SUBSCRIPTION, parseConsumerName } from "#core/consumers/name.ts";
import { type DesiredState, type GroupRejection } from "#core/consumers/state.ts";
import { quote } from "#core/violations.ts";
import { type Reason } from "#core/reason.ts";
import { type GroupControl } from "#postgres/consumers/control.ts";
import { toConnectError } from "../rpc/errors.ts";
import { createRequestFields } from "../rpc/fields/fields.ts";

const MAX_WAIT_MS = 60_000;

/** The fields shared by requests that change a group. */
export interface ControlRequest {
  readonly name: string;
  readonly wait?: Duration | undefined;
}

/** Validates a request and returns its group and its wait in milliseconds. */
export function readControlRequest({ name, wait }: ControlRequest): {
  readonly group: string;
  readonly wait: number;
} {
  const fields = createRequestFields();
  const group = fields.take(parseConsumerName(name));
  const waitMs = fields.duration("wait", wait, { min: 0, max: MAX_WAIT_MS }) ?? 0;
  fields.throwIfInvalid();
  return { group: group!, wait: waitMs };
}

/** The error for an unknown group. */
export function notFound(group: string): ConnectError {
  return toConnectError({
    code: Code.NotFound,
    reason: "CONSUMER_NOT_FOUND",
    message: `The consumer group ${quote(group)} was not found. Use ListConsumers (weir consumers list) to see the known groups. ${NOT_A_SUBSCRIPTION}`,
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
