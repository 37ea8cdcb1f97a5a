/** The seed of property and fuzz tests. It is fixed so that every run tries the same cases; WEIR_FUZZ_SEED tries others. */
export const SEED: number = Number(process.env["WEIR_FUZZ_SEED"] ?? 1);
