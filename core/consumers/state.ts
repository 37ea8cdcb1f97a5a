import { type Reason } from "../reason.ts";

/** What a consumer group is to do. */
export type DesiredState = "RUNNING" | "PAUSED" | "STOPPED" | "RESTARTING";

/** What can be asked of a group; the last two are the end of a restart. */
export type GroupCommand = "PAUSE" | "RESUME" | "STOP" | "START" | "RESTART" | "MOVED" | "GIVE_UP";

/** Why a group does not take a command. */
export type GroupRejection = Extract<Reason, "CONSUMER_STOPPED" | "RESTART_OPEN" | "RESTART_ENDED">;

/** What a command makes of what a group is to do, or why it is refused. */
export type GroupStep = { readonly to: DesiredState } | { readonly refused: GroupRejection };

const to = (state: DesiredState): GroupStep => ({ to: state });
const refused = (reason: GroupRejection): GroupStep => ({ refused: reason });

/**
 * Every command in every state. A stopped group may have been stopped for a reason, a restart that failed among them; so what
 * is lighter than a start does not start it. And a restart that was given up moves no offsets and starts nothing.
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

/** What a command makes of what a group is to do. */
export function commandGroup(from: DesiredState, command: GroupCommand): GroupStep {
  return GROUP[from][command];
}

/** How a worker is, as a member of a group. */
export type MemberState = "STARTING" | "RUNNING" | "PAUSING" | "PAUSED" | "STOPPING" | "STOPPED" | "FAILED";

/**
 * What happens to a member: the first three are what its group is to do (a group that is being restarted is to stop);
 * JOINED, it is in Kafka's group; LOST, it is not any more, and tries again by itself; LEFT, what was in flight is finished and it
 * is out; FAILED, it cannot go on before a person has done something.
 */
export type MemberEvent = "RUN" | "PAUSE" | "STOP" | "JOINED" | "LOST" | "LEFT" | "FAILED";

/**
 * Every event in every state. Who is on the way out finishes first, whatever is wanted by then: so a member that is to run
 * again gets RUN once more when it has LEFT.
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

/** How a member is after an event. */
export function nextMemberState(from: MemberState, event: MemberEvent): MemberState {
  return MEMBER[from][event];
}
