/** Returns the SHA-256 of a short message, in hex. It is for synchronous code in browsers, whose own digest is asynchronous. */
export function sha256(message: Uint8Array): string {
  const { initial, rounds } = (constants ??= computeConstants());
  const padded = new Uint8Array(Math.ceil((message.length + 9) / 64) * 64);
  const view = new DataView(padded.buffer);
  padded.set(message);
  padded[message.length] = 0x80;
  view.setBigUint64(padded.length - 8, BigInt(message.length * 8));

  // The names are those of FIPS 180-4, section 6.2.2.
  let hash = initial;
  for (let block = 0; block < padded.length; block += 64) {
    const w = new Int32Array(64);
    let state = hash;
    for (let t = 0; t < 64; t += 1) {
      w[t] =
        t < 16
          ? view.getInt32(block + 4 * t)
          : sigma(w[t - 2]!, 17, 19, 10) + w[t - 7]! + sigma(w[t - 15]!, 7, 18, 3) + w[t - 16]!;
      const [a, b, c, d, e, f, g, h] = state as State;
      const t1 = h + (rotr(e, 6) ^ rotr(e, 11) ^ rotr(e, 25)) + ((e & f) ^ (~e & g)) + rounds[t]! + w[t]!;
      const t2 = (rotr(a, 2) ^ rotr(a, 13) ^ rotr(a, 22)) + ((a & b) ^ (a & c) ^ (b & c));
      state = [(t1 + t2) | 0, a, b, c, (d + t1) | 0, e, f, g];
    }
    hash = hash.map((word, at) => (word + state[at]!) >>> 0);
  }
  return hash.map((word) => word.toString(16).padStart(8, "0")).join("");
}

type State = [number, number, number, number, number, number, number, number];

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
