/** @module-tag kafka */
import { test } from "vitest";

import { createTestCluster } from "../support/opensearch.ts";
import { SEED } from "../support/seed.ts";
import { expectToFollowModel } from "./model-run.ts";

test(`on OpenSearch, the short retention does what the same model does (seed ${SEED})`, async () => {
  await using cluster = await createTestCluster();
  await expectToFollowModel(cluster);
}, 600_000);
