/** @module-tag both-logs */
import { test } from "vitest";

import { SEED } from "../support/seed.ts";
import { expectToFollowModel } from "./model-run.ts";

test(`the short retention does what a plain model does (seed ${SEED})`, () => expectToFollowModel(), 240_000);
