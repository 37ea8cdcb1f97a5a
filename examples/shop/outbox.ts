import { createOutbox, type Outbox } from "@weir/sdk/outbox";

import { type Schemas, schemas } from "./schemas.ts";

/** Rejects an invalid event before its transaction commits. */
export const outbox: Outbox<Schemas> = createOutbox({ schemas });
