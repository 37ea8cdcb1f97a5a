/** @module-tag kafka */
import { afterAll, beforeAll } from "vitest";

import { testTailAgreement } from "../../server/tail/agreement.suite.ts";
import { useOpenSearch } from "./fixture.ts";
import { type Product, startProduct } from "./product.ts";

const suite = useOpenSearch();
let product: Product;

beforeAll(async () => {
  product = await startProduct(suite);
  await product.worker.stop();
  await product.fixture.weir.startWorker({ WEIR_WORKER_ROLES: "persist,deliver" });
});
afterAll(() => product[Symbol.asyncDispose]());

testTailAgreement(() => product.fixture);
