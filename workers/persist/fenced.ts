import { type Claim } from "#postgres/persist/claims.ts";

/** The claim of a partition is good no more: nothing was written, and under this claim nothing ever will be. */
export class FencedError extends Error {
  override readonly name = "FencedError";

  constructor({ topic, partition, epoch }: Claim) {
    super(
      `Another worker has taken ${topic}/${partition} over (after epoch ${epoch}), or its checkpoint has gone back: this one has written nothing`,
    );
  }
}
