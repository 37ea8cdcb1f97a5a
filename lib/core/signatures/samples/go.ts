import { TOLERANCE_SECONDS } from "../verify.ts";
import { lines, type Plan, planOf, type Received } from "./plan.ts";

const COMMON_IMPORTS = ["cmp", "io", "log", "net/http", "os"];

const READ: Readonly<Record<Plan["body"], string>> = {
  event: readEnvelope("Data json.RawMessage", "event.Data"),
  thin: readEnvelope("ID   string", "event.ID"),
  binary: `\tlog.Printf("verified %s %s", r.Header.Get("ce-type"), body)`,
  template: `\tlog.Printf("verified %s", body)`,
};

/** A Go program, with only the standard library, that verifies requests and prints their events. */
export function goSample(received: Received): string {
  const plan = planOf(received, "webhookID");
  const { idHeader, timestampHeader, timestampPattern, before, after } = plan;
  const parts = [before && `[]byte(${before})`, "body", after && `[]byte(${after})`].filter(Boolean);
  return lines(
    "package main",
    "",
    "import (",
    ...importsOf(plan, parts.length > 1).map((name) => `\t"${name}"`),
    ")",
    "",
    "var key []byte",
    "",
    "func isVerified(r *http.Request, body []byte) bool {",
    `\theader := r.Header.Get(${plan.header})`,
    idHeader && `\twebhookID := r.Header.Get(${idHeader})`,
    timestampHeader && `\ttimestamp := r.Header.Get(${timestampHeader})`,
    timestampPattern &&
      `\tfound := regexp.MustCompile(${timestampPattern}).FindStringSubmatch(header)
\tif found == nil {
\t\treturn false
\t}
\ttimestamp := found[1]`,
    plan.isTimestampSigned &&
      `\tseconds, err := strconv.ParseInt(timestamp, 10, 64)
\tif err != nil || time.Since(time.Unix(seconds, 0)).Abs() > ${TOLERANCE_SECONDS}*time.Second {
\t\treturn false
\t}`,
    parts.length > 1 && `\tsigned := slices.Concat(${parts.join(", ")})`,
    compare(plan, parts.length > 1 ? "signed" : "body"),
    "}",
    "",
    `func receive(w http.ResponseWriter, r *http.Request) {
\tbody, err := io.ReadAll(http.MaxBytesReader(w, r.Body, 8<<20))
\tif err != nil || !isVerified(r, body) {
\t\tw.WriteHeader(http.StatusUnauthorized)
\t\treturn
\t}`,
    READ[plan.body],
    `\tw.WriteHeader(http.StatusNoContent)
}

func main() {`,
    readKey(plan),
    `\thttp.HandleFunc("/webhooks", receive)
\tlog.Fatal(http.ListenAndServe(":"+cmp.Or(os.Getenv("PORT"), "3000"), nil))
}`,
  );
}

/** Go rejects an import that is not used. */
function importsOf(plan: Plan, hasSignedText: boolean): string[] {
  const { isEd25519, isKeyBase64, hash, encoding, separator, body } = plan;
  const names = [
    ...COMMON_IMPORTS,
    ...(isEd25519 ? ["crypto/ed25519"] : ["crypto/hmac", `crypto/${hash}`, `encoding/${encoding}`]),
    ...(isKeyBase64 ? ["encoding/base64", "strings"] : []),
    ...(separator ? ["slices", "strings"] : []),
    ...(hasSignedText ? ["slices"] : []),
    ...(plan.timestampPattern ? ["regexp"] : []),
    ...(plan.isTimestampSigned ? ["strconv", "time"] : []),
    ...(body === "event" || body === "thin" ? ["encoding/json"] : []),
  ];
  return [...new Set(names)].sort();
}

function readKey({ isEd25519, isKeyBase64 }: Plan): string {
  const [variable, prefix] = isEd25519 ? ["WEBHOOK_PUBLIC_KEY", "whpk_"] : ["WEBHOOK_SECRET", "whsec_"];
  return lines(
    isKeyBase64
      ? `\tvar err error
\ttext := strings.TrimPrefix(os.Getenv("${variable}"), "${prefix}")
\tkey, err = base64.RawStdEncoding.DecodeString(strings.TrimRight(text, "="))`
      : `\tkey = []byte(os.Getenv("${variable}"))`,
    `\tif ${isKeyBase64 ? "err != nil || " : ""}len(key) ${isEd25519 ? "!= ed25519.PublicKeySize" : "== 0"} {
\t\tlog.Fatal("${variable} is not valid")
\t}`,
  );
}

function compare({ isEd25519, hash, encoding, expected, separator }: Plan, signed: string): string {
  if (isEd25519)
    return `\treturn slices.ContainsFunc(strings.Split(header, " "), func(item string) bool {
\t\tsignature, err := base64.StdEncoding.DecodeString(strings.TrimPrefix(item, "v1a,"))
\t\treturn err == nil && ed25519.Verify(key, signed, signature)
\t})`;
  return lines(
    `\tmac := hmac.New(${hash}.New, key)`,
    `\tmac.Write(${signed})`,
    `\tsignature := ${encoding === "hex" ? "hex" : "base64.StdEncoding"}.EncodeToString(mac.Sum(nil))`,
    `\texpected := []byte(${expected})`,
    separator
      ? `\treturn slices.ContainsFunc(strings.Split(header, ${separator}), func(item string) bool {
\t\treturn hmac.Equal([]byte(item), expected)
\t})`
      : "\treturn hmac.Equal([]byte(header), expected)",
  );
}

function readEnvelope(field: string, printed: string): string {
  return `\tvar event struct {
\t\tType string
\t\t${field}
\t}
\tif json.Unmarshal(body, &event) != nil {
\t\tw.WriteHeader(http.StatusBadRequest)
\t\treturn
\t}
\tlog.Printf("verified %s %s", event.Type, ${printed})`;
}
