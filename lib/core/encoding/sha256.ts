/** Returns the SHA-256 of a short message, in hex. It is for synchronous code in browsers, whose own digest is asynchronous. */
export function sha256(message: Uint8Array): string {
  const { initial, rounds } = (constants ??= computeConstants());
  const words = Array<number>(Math.ceil((message.length + 9) / 64) * 16).fill(0);
  for (let at = 0; at <= message.length; at += 1)
    words[at >> 2]! |= (at < message.length ? message[at]! : 0x80) << (24 - 8 * (at & 3));
  words[words.length - 1] = message.length * 8;

  // The names are those of FIPS 180-4, section 6.2.2. This runs for every event with an id, so a round allocates nothing.
  let hash = initial;
  for (let block = 0; block < words.length; block += 16) {
    let [a, b, c, d, e, f, g, h] = hash as State;
    for (let t = 0; t < 64; t += 1) {
      w[t] =
        t < 16
          ? words[block + t]!
          : sigma(w[t - 2]!, 17, 19, 10) + w[t - 7]! + sigma(w[t - 15]!, 7, 18, 3) + w[t - 16]!;
      const t1 = h + (rotr(e, 6) ^ rotr(e, 11) ^ rotr(e, 25)) + ((e & f) ^ (~e & g)) + rounds[t]! + w[t]!;
      const t2 = (rotr(a, 2) ^ rotr(a, 13) ^ rotr(a, 22)) + ((a & b) ^ (a & c) ^ (b & c));
      h = g;
      g = f;
      f = e;
      e = (d + t1) | 0;
      d = c;
      c = b;
      b = a;
      a = (t1 + t2) | 0;
    }
    hash = [a, b, c, d, e, f, g, h].map((word, at) => (word + hash[at]!) | 0);
  }
  return hash.map((word) => toHex(word >>> 16) + toHex(word & 0xffff)).join("");
}

type State = [number, number, number, number, number, number, number, number];

/** The message schedule, which every block overwrites. */
const w = /* @__PURE__ */ new Int32Array(64);

let constants: ReturnType<typeof computeConstants> | undefined;

/** The constants are the first 32 fractional bits of the roots of primes. A table would be larger than the code. */
function computeConstants(): { initial: number[]; rounds: number[] } {
  const primes: number[] = [];
  for (let n = 2; primes.length < 64; n += 1) if (primes.every((prime) => n % prime !== 0)) primes.push(n);
  return {
    initial: primes.slice(0, 8).map((prime) => (Math.sqrt(prime) * 2 ** 32) | 0),
    rounds: primes.map((prime) => (Math.cbrt(prime) * 2 ** 32) | 0),
  };
}

function rotr(word: number, bits: number): number {
  return (word >>> bits) | (word << (32 - bits));
}

function sigma(word: number, first: number, second: number, shift: number): number {
  return rotr(word, first) ^ rotr(word, second) ^ (word >>> shift);
}

/** Formats 16 bits. A whole word would be formatted as a floating-point number, which is much slower. */
function toHex(half: number): string {
  return half.toString(16).padStart(4, "0");
}
