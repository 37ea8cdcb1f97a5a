/** @module-tag kafka */
import { beforeAll, describe, expect, test } from "vitest";

import { CLIENTS } from "./broker.ts";
import { killLeaders } from "./cluster-fixture.ts";
import { useCluster } from "./cluster-suite.ts";
import { type PublisherName, type Verdict } from "./publishers.ts";

// Like silent-loss.slow.test.ts, but on a cluster whose leaders move.

const suite = useCluster();

describe("when a leader is killed under load", () => {
  let verdicts: ReadonlyMap<PublisherName, Verdict>;
  beforeAll(async () => {
    const replicas = [
      [1, 2, 3],
      [2, 3, 1],
      [3, 1, 2],
    ];
    verdicts = await suite.experiment(replicas, (all) =>
      killLeaders({ cluster: suite.cluster, targets: all, partitions: replicas.length, rounds: 1 }),
    );
  }, 120_000);

  test("plain kafkajs loses or reorders records", () => {
    const { lost, overtaken } = verdicts.get("plain kafkajs")!;
    expect([...lost, ...overtaken]).not.toEqual([]);
  });

  test.each(CLIENTS)("Weir with %s loses nothing and preserves order", (name) => {
    const verdict = verdicts.get(name);
    expect(verdict).toMatchObject({ lost: [], published: [], overtaken: [] });
    expect(verdict?.acknowledged).toBeGreaterThan(100);
  });
});
