// The addresses and the body of a mail that staff write.

import assert from "node:assert/strict";
import { test } from "node:test";

import {
  inlineImageIds,
  isAddress,
  parseAddresses,
  textToHtml,
  toDraftHtml,
  toMailHtml,
  withoutStyles,
} from "../../../crates/apps/console/ui/inbox/composer/mail.js";

const ANN = "ann@example.com";
const TOM = "tom@example.com";

test("pasted addresses lose their names, and a mistake stays visible", () => {
  const parsed = parseAddresses(`"Becker, Tom" <Tom@Example.com>; ${ANN} ann`);
  assert.deepEqual(parsed, [TOM, ANN, "ann"]);
  assert.deepEqual(parsed.map(isAddress), [true, true, false]);
});

test("the body refers to inline images by ID, and ends with the escaped signature", () => {
  const draft = toDraftHtml('<div>data-cid="ff" <img src="blob:1" data-cid="ab12" alt="a.png"></div>');
  assert.deepEqual(inlineImageIds(draft), ["ab12"]);
  assert.equal(
    toMailHtml(draft, "Ada <3"),
    '<div>data-cid="ff" <img src="cid:ab12" alt="a.png"></div><div><br></div><div>Ada &lt;3</div>',
  );
  assert.equal(textToHtml(""), "");
});

test("pasted styles are renamed, and text that mentions one is not", () => {
  assert.equal(
    withoutStyles('<style>b{}</style><b style="color:red"> style=x</b>'),
    '<template>b{}</template><b data-style="color:red"> style=x</b>',
  );
});
