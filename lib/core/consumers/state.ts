import { type Reason } from "../reason.ts";

/** The desired state of a consumer group. */
export type DesiredState = "RUNNING" | "PAUSED" | "STOPPED" | "RESTARTING";

/** A command to a group. MOVED and GIVE_UP end a restart. */
export type GroupCommand = "PAUSE" | "RESUME" | "STOP" | "START" | "RESTART" | "MOVED" | "GIVE_UP";

/** Why a command is rejected. */
export type GroupRejection = Extract<Reason, "CONSUMER_STOPPED" | "RESTART_OPEN" | "RESTART_ENDED">;

/** The new desired state after a command, or why the command is rejected. */
export type GroupStep = { readonly to: DesiredState } | { readonly refused: GroupRejection };

const to = (state: DesiredState): GroupStep => ({ to: state });
const refused = (reason: GroupRejection): GroupStep => ({ refused: reason });

/**
 * The transition table for groups. A group may have been stopped for a reason, such as a failed restart, so PAUSE and
 * RESUME cannot bring it back. An abandoned restart can no longer move offsets or start the group.
 */
const GROUP: Readonly<Record<DesiredState, Readonly<Record<GroupCommand, GroupStep>>>> = {
  RUNNING: {
    PAUSE: to("PAUSED"),
    RESUME: to("RUNNING"),
    STOP: to("STOPPED"),
    START: to("RUNNING"),
    RESTART: to("RESTARTING"),
    MOVED: refused("RESTART_ENDED"),
    GIVE_UP: refused("RESTART_ENDED"),
  },
  PAUSED: {
    PAUSE: to("PAUSED"),
    RESUME: to("RUNNING"),
    STOP: to("STOPPED"),
    START: to("RUNNING"),
    RESTART: to("RESTARTING"),
    MOVED: refused("RESTART_ENDED"),
    GIVE_UP: refused("RESTART_ENDED"),
  },
  STOPPED: {
    PAUSE: refused("CONSUMER_STOPPED"),
    RESUME: refused("CONSUMER_STOPPED"),
    STOP: to("STOPPED"),
    START: to("RUNNING"),
    RESTART: to("RESTARTING"),
    MOVED: refused("RESTART_ENDED"),
    GIVE_UP: refused("RESTART_ENDED"),
  },
  RESTARTING: {
    PAUSE: refused("RESTART_OPEN"),
    RESUME: refused("RESTART_OPEN"),
    STOP: to("STOPPED"),
    START: refused("RESTART_OPEN"),
    RESTART: refused("RESTART_OPEN"),
    MOVED: to("RUNNING"),
    GIVE_UP: to("STOPPED"),
  },
};

/** Applies a command to a group's desired state. */
export function commandGroup(from: DesiredState, command: GroupCommand): GroupStep {
  return GROUP[from][command];
}

/** The state of a worker as a group member. */
export type MemberState = "STARTING" | "RUNNING" | "PAUSING" | "PAUSED" | "STOPPING" | "STOPPED" | "FAILED";

/**
 * An event for a member.
 * - RUN, PAUSE, STOP: the group's desired state. A restart counts as STOP.
 * - JOINED: it has joined the consumer group.
 * - LOST: it has dropped out of the group and is rejoining.
 * - LEFT: it has finished its work in flight and left.
 * - FAILED: it needs an operator.
 */
export type MemberEvent = "RUN" | "PAUSE" | "STOP" | "JOINED" | "LOST" | "LEFT" | "FAILED";

/**
 * The transition table for members. A member that is leaving always finishes leaving first; if it should run again, it
 * receives RUN after LEFT.
 */
const MEMBER: Readonly<Record<MemberState, Readonly<Record<MemberEvent, MemberState>>>> = {
  STARTING: {
    RUN: "STARTING",
    PAUSE: "PAUSING",
    STOP: "STOPPING",
    JOINED: "RUNNING",
    LOST: "STARTING",
    LEFT: "STOPPED",
    FAILED: "FAILED",
  },
  RUNNING: {
    RUN: "RUNNING",
    PAUSE: "PAUSING",
    STOP: "STOPPING",
    JOINED: "RUNNING",
    LOST: "STARTING",
    LEFT: "STOPPED",
    FAILED: "FAILED",
  },
  PAUSING: {
    RUN: "PAUSING",
    PAUSE: "PAUSING",
    STOP: "STOPPING",
    JOINED: "PAUSING",
    LOST: "PAUSING",
    LEFT: "PAUSED",
    FAILED: "PAUSING",
  },
  PAUSED: {
    RUN: "STARTING",
    PAUSE: "PAUSED",
    STOP: "STOPPED",
    JOINED: "PAUSED",
    LOST: "PAUSED",
    LEFT: "PAUSED",
    FAILED: "PAUSED",
  },
  STOPPING: {
    RUN: "STOPPING",
    PAUSE: "PAUSING",
    STOP: "STOPPING",
    JOINED: "STOPPING",
    LOST: "STOPPING",
    LEFT: "STOPPED",
    FAILED: "STOPPING",
  },
  STOPPED: {
    RUN: "STARTING",
    PAUSE: "PAUSED",
    STOP: "STOPPED",
    JOINED: "STOPPED",
    LOST: "STOPPED",
    LEFT: "STOPPED",
    FAILED: "STOPPED",
  },
  FAILED: {
    RUN: "FAILED",
    PAUSE: "PAUSING",
    STOP: "STOPPING",
    JOINED: "RUNNING",
    LOST: "STARTING",
    LEFT: "STOPPED",
    FAILED: "FAILED",
  },
};

/** Applies an event to a member's state. */
export function nextMemberState(from: MemberState, event: MemberEvent): MemberState {
  return MEMBER[from][event];
}
