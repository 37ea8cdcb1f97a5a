import { canonicalJson, canonicalMediaType } from "#core/payload/canonical.ts";
import { type CloudEvent } from "#gen/io/cloudevents/v1/cloudevents_pb.ts";
import { attributeOf, dataOf } from "#sdk/cloudevents/read-message.ts";

/** An event's media type and payload as Weir compares them with a repeat's. The payload is a text only if it is JSON. */
export function comparedContentOf(event: CloudEvent): {
  readonly mediaType: string;
  readonly payload: string | Uint8Array | undefined;
} {
  const [bytes, datacontenttype] = [dataOf(event), attributeOf(event, "datacontenttype")];
  const protoType = event.data.case === "protoData" ? event.data.value.typeUrl : undefined;
  return {
    mediaType: canonicalMediaType(datacontenttype),
    payload: canonicalJson({ data: bytes && { bytes, protoType }, datacontenttype }) ?? bytes,
  };
}
