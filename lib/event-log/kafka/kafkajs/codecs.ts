import { promisify } from "node:util";
import { zstdCompress, zstdDecompress } from "node:zlib";

const compressZstd = promisify(zstdCompress);
const decompressZstd = promisify(zstdDecompress);

/** Java producers and brokers split Snappy data into chunks, after a header that starts with these bytes. */
const XERIAL_MAGIC = Buffer.from("\x82SNAPPY\0", "latin1");
const XERIAL_HEADER_BYTES = 16;
const LENGTH_BYTES = 4;

/** Node.js has no Snappy or LZ4. Their WebAssembly module is loaded when the first such batch arrives. */
const loadWasm = () => import("@platformatic/wasm-utils");

/** Adds the codecs that kafkajs lacks. Weir reads Snappy and LZ4, but never writes them. */
export function addCodecs({ CompressionCodecs, CompressionTypes }: typeof import("kafkajs")): void {
  CompressionCodecs[CompressionTypes.ZSTD] = () => ({
    compress: (encoder: { readonly buffer: Buffer }) => compressZstd(encoder.buffer),
    decompress: (bytes: Buffer) => decompressZstd(bytes),
  });
  CompressionCodecs[CompressionTypes.Snappy] = () => ({ decompress: decompressSnappy });
  CompressionCodecs[CompressionTypes.LZ4] = () => ({
    decompress: async (bytes: Buffer) => (await loadWasm()).lz4Decompress(bytes),
  });
}

async function decompressSnappy(bytes: Buffer): Promise<Buffer> {
  const { snappyDecompress } = await loadWasm();
  if (!bytes.subarray(0, XERIAL_MAGIC.length).equals(XERIAL_MAGIC)) return snappyDecompress(bytes);
  const chunks: Buffer[] = [];
  for (let at = XERIAL_HEADER_BYTES; at < bytes.length;) {
    const start = at + LENGTH_BYTES;
    at = start + bytes.readUInt32BE(at);
    chunks.push(snappyDecompress(bytes.subarray(start, at)));
  }
  return Buffer.concat(chunks);
}
