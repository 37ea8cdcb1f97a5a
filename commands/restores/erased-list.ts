import { readFile } from "node:fs/promises";
import { buffer } from "node:stream/consumers";
import { fromJsonString } from "@bufbuild/protobuf";

import { type ErasedItem } from "#core/erasures/erasure.ts";
import { ErasedItemSchema } from "#gen/weir/admin/v1/erasure_pb.ts";
import { OperatorError } from "#runtime/service.ts";

import { readItems } from "../../server/erasures/mappers.ts";
import { createRequestFields } from "../../server/rpc/fields/fields.ts";

/**
 * Reads the output of `weir erasures export` from a file, or from standard input for "-".
 *
 * @throws OperatorError unless every line is valid.
 */
export async function readErasedList(file: string): Promise<readonly ErasedItem[]> {
  const text = await (file === "-" ? buffer(process.stdin) : readFile(file))
    .then(decode)
    .catch((error: Error) => {
      throw new OperatorError(
        `Cannot read the list of erased events: ${error.message}. Nothing was changed.`,
      );
    });
  return text.split("\n").flatMap((line, index) => {
    if (line.trim() === "") return [];
    const item = parseItem(line);
    if (item !== undefined) return item;
    throw new OperatorError(
      `Line ${index + 1} is not a line of \`weir erasures export\`. Nothing was changed.`,
    );
  });
}

/** Windows PowerShell's `>` writes UTF-16 with a byte order mark. */
function decode(bytes: Buffer): string {
  const encoding = bytes[0] === 0xff && bytes[1] === 0xfe ? "utf-16le" : "utf-8";
  return new TextDecoder(encoding, { fatal: true }).decode(bytes);
}

function parseItem(line: string): ErasedItem | undefined {
  try {
    const fields = createRequestFields();
    const [item] = readItems([fromJsonString(ErasedItemSchema, line, { ignoreUnknownFields: true })], fields);
    return fields.result(() => item).ok ? item : undefined;
  } catch {
    return undefined;
  }
}
