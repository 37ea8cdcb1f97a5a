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
  // Each pass of the loop mixes in one 32-bit word. For the text "abc", the passes are:
  //
  //   0   "a" and "b"
  //   1   the last word: "c", and the text's length in bytes in the highest byte
  //   2   no word; gives the first half of the output
  //   3   no word; gives the second half
  const lastWord = text.length >> 1;
  for (let at = 0; at <= lastWord + 2; at += 1) {
    let word = 0;
    if (at < lastWord) word = text.charCodeAt(2 * at) | (text.charCodeAt(2 * at + 1) << 16);
    else if (at === lastWord) {
      const oddCharacter = text.length % 2 === 1 ? text.charCodeAt(2 * at) : 0;
      word = ((2 * text.length) << 24) | oddCharacter;
    } else if (at === lastWord + 1) v2 ^= 0xee;
    else v1 ^= 0xdd;
    v3 ^= word;
    for (let rounds = at <= lastWord ? 2 : 4; rounds > 0; rounds -= 1) {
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
    if (at > lastWord) output[at - lastWord - 1] = v1 ^ v3;
  }
}

function rotate(word: number, bits: number): number {
  return (word << bits) | (word >>> (32 - bits));
}
