const MAX_VALUE_LENGTH = 4_096;

/** Headers that frame the request, or that Weir sets itself. */
const RESERVED =
  /^(host|connection|keep-alive|upgrade|te|trailer|transfer-encoding|expect|traceparent|content-(length|encoding)|(proxy|webhook|ce)-.*)$/i;

/** Returns why a custom header is not allowed, or undefined if it is. The text never contains the value. */
export function checkCustomHeader(name: string, value: string): string | undefined {
  if (!/^[A-Za-z0-9][\w!#$%&'*+.^`|~-]{0,127}$/.test(name))
    return "A header name must be 1 to 128 letters, digits and hyphens.";
  if (/^content-type$/i.test(name))
    return "Weir sets this header itself. Remove it. For application/json, use the json format.";
  if (RESERVED.test(name)) return "Weir sets this header itself. Remove it.";
  if (value.length > MAX_VALUE_LENGTH) return `The value is longer than ${MAX_VALUE_LENGTH} characters.`;
  if (!/^[!-~]([ -~]*[!-~])?$/.test(value))
    return "The value must be printable ASCII, not empty, without line breaks or spaces at either end.";
  return undefined;
}
