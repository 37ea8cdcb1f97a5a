import { type Queryable } from "./orm.ts";

/** The NOTIFY channel that announces a job for the workers, such as a redrive or a recovery. Workers also poll. */
export const JOBS_CHANNEL = "weir_jobs";

/** Tells workers to look for jobs. In a transaction, they are told when it commits. */
export async function announceJob(target: Queryable): Promise<void> {
  await target.query({ text: `notify ${JOBS_CHANNEL}` });
}
