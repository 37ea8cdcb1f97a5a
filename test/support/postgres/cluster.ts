import { execFileSync } from "node:child_process";
import { once } from "node:events";
import { mkdirSync, writeFileSync } from "node:fs";
import { type AddressInfo, connect, createServer, type Socket } from "node:net";
import { join } from "node:path";
import { pipeline } from "node:stream";
import { vi } from "vitest";

import { migrate } from "#event-store/setup.ts";

import { createServiceFolder, type LocalPostgres, startLocalPostgres } from "../local-services.ts";
import { silentLogger } from "../logger.ts";
import { queryOnce } from "./query.ts";

export const PATIENT = { timeout: 60_000, interval: 250 };
// The settings keep the WAL for a standby that is cut off, and let it reconnect quickly.
const SETTINGS = { fsync: "off", wal_keep_size: "128MB", wal_retrieve_retry_interval: "100ms" };
/** A part of the statement with which a process checks for lost events. */
const CHECK = "select where not pg_is_in_recovery() and (";

/** A migrated primary, server 0, with a chain of asynchronous standbys. Each standby streams from the server before it. */
export interface Cluster extends AsyncDisposable {
  /** Leads to the primary, as a virtual address does. */
  readonly url: string;
  readonly servers: readonly LocalPostgres[];
  urlOf(server: number): string;
  /** Makes `url` lead to a server, and closes its connections. */
  route(server: number): void;
  /** Waits until a standby has replayed everything that the primary has committed so far. */
  catchUp(standby: number): Promise<void>;
  /** Lets a standby catch up, and then stops its replication. */
  cutOff(standby: number): Promise<void>;
  reconnect(standby: number): void;
  /** Waits until this many processes have had their turn to check for lost events through `url`. */
  untilChecked(processes: number): Promise<void>;
  /** Kills the primary or shuts it down, and promotes the next server. `prepare` runs before `url` leads there. */
  promote(how?: "kill" | "stop", prepare?: (url: string) => Promise<void>): Promise<void>;
}

/** Starts the servers. */
export async function startCluster(standbys = 1): Promise<Cluster> {
  await using stack = new AsyncDisposableStack();
  const { folder, remove } = createServiceFolder("weir-failover-");
  stack.defer(remove);
  const first = await startLocalPostgres(folder, SETTINGS);
  stack.defer(first.stop);
  const servers = [first];
  const urlOf = (server: number): string => servers[server]!.urlOf("postgres");
  await migrate({ url: urlOf(0), logger: silentLogger });

  // A copy of a cleanly stopped server is a valid base backup.
  await first.stop();
  const links = new Map<number, Relay>();
  for (let standby = 1; standby <= standbys; standby += 1) {
    const copy = join(folder, `standby-${standby}`);
    mkdirSync(copy);
    execFileSync("cp", ["-a", join(folder, "postgres"), copy]);
    writeFileSync(join(copy, "postgres", "standby.signal"), "");
    const link = stack.use(await startRelay(urlOf(standby - 1)));
    links.set(standby, link);
    const settings = { ...SETTINGS, primary_conninfo: link.url };
    const server = await startLocalPostgres(copy, settings, new URL(link.url).password);
    stack.defer(server.stop);
    servers.push(server);
  }
  await first.start();
  const address = stack.use(await startRelay(urlOf(0)));
  let primary = 0;

  async function catchUp(standby: number): Promise<void> {
    const [row] = await queryOnce<{ lsn: string }>(
      urlOf(primary),
      "select pg_current_wal_flush_lsn() as lsn",
    );
    const replayed = `select where pg_last_wal_replay_lsn() >= '${row!.lsn}'`;
    await vi.waitUntil(async () => (await queryOnce(urlOf(standby), replayed)).length > 0, PATIENT);
  }

  const owned = stack.move();
  return {
    url: address.url,
    servers,
    urlOf,
    route: (server) => address.route(urlOf(server)),
    catchUp,
    async cutOff(standby) {
      await catchUp(standby);
      links.get(standby)!.route(undefined);
    },
    reconnect: (standby) => links.get(standby)!.route(urlOf(standby - 1)),
    async untilChecked(processes) {
      // A process begins its second check when it has finished the first.
      const wanted = address.countChecks() + 2 * processes;
      await vi.waitUntil(() => address.countChecks() >= wanted, PATIENT);
    },
    async promote(how = "kill", prepare) {
      await servers[primary]![how]();
      primary += 1;
      await queryOnce(urlOf(primary), "select pg_promote()");
      await prepare?.(urlOf(primary));
      address.route(urlOf(primary));
    },
    [Symbol.asyncDispose]: () => owned.disposeAsync(),
  };
}

interface Relay extends Disposable {
  readonly url: string;
  /** How many checks for lost events have passed. */
  countChecks(): number;
  /** Closes the connections, and sends new ones to another server, or refuses them. */
  route(url: string | undefined): void;
}

async function startRelay(initial: string): Promise<Relay> {
  let target: string | undefined = initial;
  const sockets = new Set<Socket>();
  let checks = 0;
  const server = createServer({ noDelay: true }, (client) => {
    if (target === undefined) return void client.destroy();
    sockets.add(client);
    const upstream = connect({ port: Number(new URL(target).port), host: "127.0.0.1", noDelay: true });
    pipeline(client, upstream, client, () => sockets.delete(client));
    client.on("data", (bytes: Buffer) => {
      if (bytes.includes(CHECK)) checks += 1;
    });
  });
  await once(server.listen(0, "127.0.0.1"), "listening");
  const route = (url: string | undefined): void => {
    target = url;
    for (const socket of sockets) socket.destroy();
  };
  return {
    url: Object.assign(new URL(initial), { port: String((server.address() as AddressInfo).port) }).href,
    countChecks: () => checks,
    route,
    [Symbol.dispose]() {
      route(undefined);
      server.close();
    },
  };
}
