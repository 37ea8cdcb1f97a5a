/** @module-tag both-logs */
import { afterAll, beforeAll } from "vitest";

import { type DeliveryFixture, startDeliveryFixture } from "../../support/deliveries/fixture.ts";
import { testTailAgreement } from "./agreement.suite.ts";

let fixture: DeliveryFixture;
beforeAll(async () => {
  fixture = await startDeliveryFixture({ env: { WEIR_WORKER_ROLES: "persist,deliver" } });
});
afterAll(() => fixture[Symbol.asyncDispose]());

testTailAgreement(() => fixture);
