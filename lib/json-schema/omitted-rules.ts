// A validator can have rules that JSON Schema cannot express. Its converted schema names them, so that a comparison
// knows what it cannot see on either side.

/** The keyword at the root that lists the omitted rules of the whole schema. Weir 0.7 did not write it. */
export const OMITTED = "x-omitted";
/** The keyword that lists those of one value. */
export const OMITTED_HERE = "x-omitted-here";
/** The keyword that holds a hash of the definitions of one value's omitted rules. */
export const HASH = "x-omitted-hash";
/** The keyword at the root that names the library. Weir 0.8 wrote neither this nor any hash. */
export const VALIDATOR = "x-validator";
/** The rule that stands for a default such as a random id or the current time. */
export const COMPUTED_DEFAULT = "a computed default";
