/**
 * HalfSipHash-2-4 with 64 bits of output, by Aumasson and Bernstein, of a text's bytes in UTF-16LE. It is the variant of
 * SipHash that needs only 32-bit arithmetic.
 *
 * @param key two words.
 * @param output receives two words.
 */
export function halfSipHash(text: string, key: Int32Array, output: Int32Array): void {
  let v0 = key[0]!;
  let v1 = key[1]! ^ 0xee;
  let v2 = key[0]! ^ 0x6c796765;
  let v3 = key[1]! ^ 0x74656462;
  // The last word has the length. Two more passes of this loop, without a word, each give half of the output.
  const last = text.length >> 1;
  for (let at = 0; at <= last + 2; at += 1) {
    let word = 0;
    if (at < last) word = text.charCodeAt(2 * at) | (text.charCodeAt(2 * at + 1) << 16);
    else if (at === last) word = (text.length << 25) | (text.length % 2 === 1 ? text.charCodeAt(2 * at) : 0);
    else if (at === last + 1) v2 ^= 0xee;
    else v1 ^= 0xdd;
    v3 ^= word;
    for (let rounds = at <= last ? 2 : 4; rounds > 0; rounds -= 1) {
      v0 = (v0 + v1) | 0;
      v1 = rotate(v1, 5) ^ v0;
      v0 = rotate(v0, 16);
      v2 = (v2 + v3) | 0;
      v3 = rotate(v3, 8) ^ v2;
      v0 = (v0 + v3) | 0;
      v3 = rotate(v3, 7) ^ v0;
      v2 = (v2 + v1) | 0;
      v1 = rotate(v1, 13) ^ v2;
      v2 = rotate(v2, 16);
    }
    v0 ^= word;
    if (at > last) output[at - last - 1] = v1 ^ v3;
  }
}

function rotate(word: number, bits: number): number {
  return (word << bits) | (word >>> (32 - bits));
}
