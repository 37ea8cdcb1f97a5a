import { z } from "zod";

import { getBody } from "./http-probe.ts";

/** The state of the workers' roles. */
export interface WorkersStatus {
  /** True if every role is either working or waiting for an operator. */
  readonly hasStarted: boolean;
  /** The problems that the roles report. */
  readonly problems: readonly string[];
}

const service = z.object({ ready: z.boolean(), failed: z.boolean(), reasons: z.array(z.string()) });

const pageText = z
  .string()
  .transform((text, context): unknown => {
    try {
      return JSON.parse(text);
    } catch {
      context.addIssue("is not JSON");
      return z.NEVER;
    }
  })
  .pipe(z.object({ services: z.record(z.string(), service) }));

/** Fetches the workers' status. Undefined if there is no response, or it is not from the workers. */
export async function workersStatus(url: string): Promise<WorkersStatus | undefined> {
  const body = await getBody(`${url}/readyz`);
  if (body === undefined) return undefined;
  const read = pageText.safeParse(body);
  if (!read.success) return undefined;
  const services = Object.entries(read.data.services);
  return {
    hasStarted: services.every(([, { ready, failed }]) => ready || failed),
    problems: services.flatMap(([name, { reasons }]) => reasons.map((reason) => `${name}: ${reason}`)),
  };
}
