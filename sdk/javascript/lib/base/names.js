// Run names, as a node derives them from any text. testdata/sdk/names.json keeps the two equal.

import { sha256 } from "./json.js";

export const NAME = /^[A-Za-z0-9_-]{1,64}$/;
export const HASH_LENGTH = 10;
export const MAX_ORIGINAL_NAME = 255;

const BASE32 = "abcdefghijklmnopqrstuvwxyz234567";
const TRANSLITERATIONS = `
  =ъь a=àáâãäåāăąαάа ae=æ b=βб c=çćĉċč ch=χч d=ðďđδд e=èéêëēĕėęěεέеёэє f=φф g=ĝğġģγгґ h=ĥħх
  i=ìíîïĩīĭįıηήιίϊиіїй j=ĵј k=ķκк l=ĺļľŀłλл m=μм n=ñńņňνн o=òóôõöøōŏőοόωώо oe=œ p=πп ps=ψ r=ŕŗřρр
  s=śŝşšșσςс sh=ш shch=щ ss=ß t=ţťŧțτт th=þθ ts=ц u=ùúûüũūŭůűųу v=в w=ŵ x=ξ y=ýÿŷυύϋы ya=я yu=ю z=źżžζз zh=ж
`;
const GROUPS = [...TRANSLITERATIONS.matchAll(/(\w*)=(\S+)/g)];

/** @param {string} text */
export function runName(text) {
  if (NAME.test(text)) return text;

  let readable = "";
  const withoutAccents = text.replace(/[\u0300-\u036f]/g, "");
  for (const character of withoutAccents) {
    const lower = character.toLowerCase();
    const ascii = GROUPS.find(([, , letters]) => letters.includes(lower))?.[1];
    if (NAME.test(character)) readable += character;
    else if (ascii !== undefined) readable += lower === character ? ascii : ascii.replace(/./, (c) => c.toUpperCase());
    else if (!readable.endsWith("-")) readable += "-";
  }
  readable = readable.replace(/^-+/, "").slice(0, 63 - HASH_LENGTH);

  const digest = BigInt(`0x${sha256(text)}`);
  const digits = Array.from({ length: HASH_LENGTH }, (_, i) => BASE32[Number((digest >> BigInt(251 - 5 * i)) & 31n)]);
  return `${readable.replace(/-+$/, "") || "run"}-${digits.join("")}`;
}
