import { PROVIDER_NAMES, type ProviderName, PROVIDERS } from "#core/signatures/providers.ts";
import { type SchemeMessage } from "#core/signatures/scheme.ts";
import { Provider, SignatureEncoding, SignatureHash } from "#gen/weir/v1/signature_pb.ts";
import { Select, TextField } from "../../ui/forms/fields.tsx";

/** A form's scheme before a provider is chosen. */
export const NO_SCHEME: SchemeMessage = {
  provider: Provider.UNSPECIFIED,
  header: "",
  signedText: "",
  hash: SignatureHash.UNSPECIFIED,
  encoding: SignatureEncoding.UNSPECIFIED,
  value: "",
  timestampHeader: "",
};

const HASHES = [
  { value: String(SignatureHash.SHA256), label: "SHA-256" },
  { value: String(SignatureHash.SHA1), label: "SHA-1" },
  { value: String(SignatureHash.SHA512), label: "SHA-512" },
];
const ENCODINGS = [
  { value: String(SignatureEncoding.HEX), label: "Hex" },
  { value: String(SignatureEncoding.BASE64), label: "Base64" },
];

/** The options of a Select whose value is the number of a Provider. */
export function providerOptions(names: readonly ProviderName[]): { value: string; label: string }[] {
  return names.map((name) => ({
    value: String(PROVIDER_NAMES.indexOf(name) + 1),
    label: PROVIDERS[name].label,
  }));
}

/** The scheme to send: what was typed, without the fields that its provider does not use. */
export function schemeToSend(scheme: SchemeMessage): SchemeMessage {
  const { provider, signedText, hash, encoding } = scheme;
  if (provider !== Provider.CUSTOM && provider !== Provider.TOKEN) return { ...NO_SCHEME, provider };
  const common = { ...NO_SCHEME, provider, header: scheme.header.trim(), value: scheme.value.trim() };
  if (provider === Provider.TOKEN) return common;
  return { ...common, signedText, hash, encoding, timestampHeader: scheme.timestampHeader.trim() };
}

interface Props {
  readonly scheme: SchemeMessage;
  readonly onChange: (scheme: SchemeMessage) => void;
  /** The problem with a field of SignatureScheme, such as "signed_text". */
  readonly errorAt: (field: string) => string | undefined;
}

/** The fields of a custom or token scheme. A named provider has none. */
export function SchemeFields({ scheme, onChange, errorAt }: Props) {
  const isCustom = scheme.provider === Provider.CUSTOM;
  if (!isCustom && scheme.provider !== Provider.TOKEN) return null;
  const field = (key: "header" | "value" | "signedText" | "timestampHeader", name: string) => ({
    mono: true,
    value: scheme[key],
    onChange: (text: string) => onChange({ ...scheme, [key]: text }),
    error: errorAt(name),
  });
  return (
    <>
      <div className="field-row">
        <TextField
          label={isCustom ? "Signature header" : "Token header"}
          placeholder={isCustom ? "X-Signature" : "Authorization"}
          {...field("header", "header")}
        />
        <TextField
          label="Header value"
          placeholder="${signature}"
          hint={isCustom ? "Such as t=${timestamp},v1=${signature}" : "Such as Bearer ${signature}"}
          {...field("value", "value")}
        />
      </div>
      {isCustom && (
        <>
          <div className="field-row">
            <TextField
              label="Signed text"
              placeholder="${body}"
              hint="Such as ${timestamp}.${body}. Also ${timestamp_ms}, ${method}, ${url} and ${header.NAME}"
              {...field("signedText", "signed_text")}
            />
            <TextField
              label="Timestamp header"
              placeholder="Optional"
              {...field("timestampHeader", "timestamp_header")}
            />
          </div>
          <div className="field-row">
            <Select
              label="Hash"
              options={HASHES}
              value={String(scheme.hash || SignatureHash.SHA256)}
              onChange={(hash) => onChange({ ...scheme, hash: Number(hash) })}
            />
            <Select
              label="Encoding"
              options={ENCODINGS}
              value={String(scheme.encoding || SignatureEncoding.HEX)}
              onChange={(encoding) => onChange({ ...scheme, encoding: Number(encoding) })}
            />
          </div>
        </>
      )}
    </>
  );
}
