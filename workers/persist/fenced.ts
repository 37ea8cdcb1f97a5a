import { type Claim } from "#postgres/consumers/claims.ts";

/** The claim on a partition is no longer valid. Nothing was written, and nothing can be written under it again. */
export class FencedError extends Error {
  override readonly name = "FencedError";

  constructor({ topic, partition, epoch }: Claim) {
    super(
      `Another worker has taken ${topic}/${partition} over (after epoch ${epoch}), or its checkpoint moved back. This worker wrote nothing.`,
    );
  }
}
