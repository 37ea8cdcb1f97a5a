/** Formats a byte as two hexadecimal digits. */
export function hex(byte: number): string {
  return byte.toString(16).padStart(2, "0");
}

/** Formats bytes in lines of 16, each with its offset and its printable ASCII. */
export function hexDump(bytes: Uint8Array): string {
  return Array.from({ length: Math.ceil(bytes.length / 16) }, (_, line) => {
    const row = [...bytes.subarray(line * 16, line * 16 + 16)];
    const text = row.map((byte) => (byte >= 32 && byte < 127 ? String.fromCharCode(byte) : ".")).join("");
    return `${(line * 16).toString(16).padStart(4, "0")}  ${row.map(hex).join(" ").padEnd(47)}  ${text}`;
  }).join("\n");
}
