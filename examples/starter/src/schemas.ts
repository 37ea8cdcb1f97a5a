import { z } from "zod";

export const Order = z.object({ id: z.string(), total: z.number() });
export type Order = z.infer<typeof Order>;

/** The data of each event type. Both services share these schemas. */
export const schemas = { "com.acme.order.placed": Order };
