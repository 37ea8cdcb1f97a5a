import type { Consumer } from "kafkajs";

import { watchCoordinator } from "../coordinator-watch.ts";

/** The internal part of a kafkajs consumer that joins its group. */
export interface GroupClient {
  readonly coordinator: { readonly nodeId: number } | null;
  readonly cluster: {
    refreshMetadata(): Promise<void>;
    getNodeIds(): readonly string[];
  };
  readonly instrumentationEmitter: { emit(event: string, payload: GroupClient): void };
  connect: () => Promise<void>;
  joinAndSync: () => Promise<void>;
}

/** Upstream keeps this object to itself. With this patch it is the payload of a `CONNECT` event, before the first join. */
export function exposeGroupClient(prototype: GroupClient): void {
  const { connect } = prototype;
  prototype.connect = function () {
    this.instrumentationEmitter.emit("consumer.connect", this);
    return connect.call(this);
  };
}

/** Calls `fail` if the consumer has lost its group and would not notice, until the result is disposed of. */
export function superviseMembership(consumer: Consumer, fail: (error: unknown) => void): Disposable {
  const { CONNECT, GROUP_JOIN, HEARTBEAT } = consumer.events;
  const stack = new DisposableStack();

  function supervise(group: GroupClient): void {
    const { cluster, joinAndSync } = group;
    // After a failed rejoin, as while a new coordinator is loading, kafkajs would go on fetching and never join again.
    group.joinAndSync = () => {
      const joining = joinAndSync.call(group);
      joining.catch(fail);
      return joining;
    };
    const watch = watchCoordinator({
      coordinatorId: () => group.coordinator?.nodeId,
      brokerIds: () => cluster.refreshMetadata().then(() => cluster.getNodeIds().map(Number)),
      fail,
    });
    stack.use(watch);
    stack.defer(consumer.on(GROUP_JOIN, watch.answered));
    stack.defer(consumer.on(HEARTBEAT, watch.answered));
  }

  stack.defer(
    consumer.on(CONNECT, ({ payload }: { readonly payload: GroupClient | null }) => {
      if (payload) supervise(payload);
    }),
  );
  return stack;
}
