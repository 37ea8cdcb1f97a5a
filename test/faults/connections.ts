import { setTimeout as sleep } from "node:timers/promises";

import { startLossyLink } from "../support/postgres/lossy-link.ts";
import { poll } from "../support/kills.ts";
import { queryOnce } from "../support/postgres/query.ts";

/**
 * What can go wrong between Weir and a hosted PostgreSQL. "network" silently cuts the open connections, and "black hole"
 * accepts new connections without ever answering them.
 */
export const CONNECTION_FAULTS = ["slow logins", "connection limit", "black hole", "network"] as const;
/** One of {@link CONNECTION_FAULTS}. */
export type ConnectionFault = (typeof CONNECTION_FAULTS)[number];

/** A proxy and an ordinary role through which Weir reaches PostgreSQL. */
export interface FaultyConnections extends Disposable {
  readonly url: string;
  /** Creates the role, once PostgreSQL is running. A connection limit would not apply to a superuser. */
  createRole(): Promise<void>;
  /** Causes a fault and ends it. Resolves once the processes on these ports are working again, without a restart. */
  cause(fault: ConnectionFault, ports: readonly number[]): Promise<void>;
}

const ROLE = "hosted";
/** Longer than a connection timeout, and long enough for every backoff to reach its longest wait. */
const FAULT_MS = 15_000;

/** Whether a fault is one of {@link CONNECTION_FAULTS}. */
export function isConnectionFault(part: string): part is ConnectionFault {
  return CONNECTION_FAULTS.some((fault) => fault === part);
}

/** Starts the proxy, for a platform with two workers. `adminUrl` is a superuser's. */
export async function startFaultyConnections(adminUrl: string): Promise<FaultyConnections> {
  const link = await startLossyLink(Object.assign(new URL(adminUrl), { username: ROLE }).href);
  const query = async (text: string): Promise<void> => void (await queryOnce(adminUrl, text));
  const endSessions = (): Promise<void> =>
    query(`select pg_terminate_backend(pid) from pg_stat_activity where usename = '${ROLE}'`);
  const until = (what: string, condition: string): Promise<unknown> =>
    poll(what, async () => (await queryOnce(adminUrl, `select where ${condition}`).catch(() => []))[0]);

  async function untilWorking(ports: readonly number[]): Promise<void> {
    const since = `'${new Date().toISOString()}'`;
    await until(
      "both workers' heartbeats",
      `(select count(distinct worker) from consumer.member where heartbeat_at > ${since}) >= 2`,
    );
    await until(
      "both delivery workers",
      "(select count(*) from delivery.worker where alive_until > now()) >= 2",
    );
    for (const port of ports) await poll(`the process on port ${port} to be ready`, () => isReady(port));
  }

  const faults: Record<ConnectionFault, (ports: readonly number[]) => Promise<void>> = {
    async "slow logins"(ports) {
      link.loginDelayMs = 1_500;
      await endSessions();
      // Slow logins are no outage, so Weir must recover while they last.
      await untilWorking(ports);
      link.loginDelayMs = 0;
    },
    async "connection limit"() {
      await query(`alter role ${ROLE} connection limit 12`);
      await endSessions();
      await sleep(FAULT_MS);
      await query(`alter role ${ROLE} connection limit -1`);
    },
    async "black hole"() {
      link.loginDelayMs = Infinity;
      await endSessions();
      await sleep(FAULT_MS);
      link.loginDelayMs = 0;
    },
    async network() {
      // The worst moment is during a COPY, if one comes soon.
      const ports = (await Promise.race([link.cutAfter("PGCOPY"), sleep(2_000)])) ?? link.cut();
      await until(
        "the dead sessions to end",
        `not exists (select from pg_stat_activity where client_port = any ('{${ports.join()}}'))`,
      );
    },
  };

  return {
    url: link.url,
    createRole: () =>
      query(
        `create role ${ROLE} login password '${new URL(adminUrl).password}'; alter database postgres owner to ${ROLE}`,
      ),
    async cause(fault, ports) {
      await faults[fault](ports);
      await untilWorking(ports);
    },
    [Symbol.dispose]: () => link[Symbol.dispose](),
  };
}

/** Ignores the maintain role, whose next round can be a minute away. */
async function isReady(port: number): Promise<true | undefined> {
  const response = await fetch(`http://127.0.0.1:${port}/readyz`);
  const { services } = (await response.json()) as { services: Record<string, { ready: boolean }> };
  return Object.entries(services).every(([name, { ready }]) => ready || name === "maintain") || undefined;
}
