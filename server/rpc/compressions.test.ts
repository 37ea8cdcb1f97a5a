import { brotliCompressSync, constants, gzipSync } from "node:zlib";

import { expect, test } from "vitest";

import { COMPRESSIONS } from "./compressions.ts";

const TEXT = Buffer.from(
  Array.from({ length: 2_000 }, (_, index) => `${index * index} of ${index % 7}, `).join(""),
);

const AS_SOON_AS_CAN_BE: Readonly<Record<string, number>> = {
  gzip: gzipSync(TEXT, { level: 1 }).length,
  br: brotliCompressSync(TEXT, { params: { [constants.BROTLI_PARAM_QUALITY]: 1 } }).length,
};

test.for(COMPRESSIONS)("$name uses its fastest level and round-trips", async (compression) => {
  const { name, compress, decompress } = compression;
  const compressed = await compress(TEXT);
  expect(compressed).toHaveLength(AS_SOON_AS_CAN_BE[name]!);
  expect(Buffer.from(await decompress(compressed, TEXT.length)).equals(TEXT)).toBe(true);
});
