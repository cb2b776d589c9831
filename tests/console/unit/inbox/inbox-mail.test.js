// The body of a mail that staff write.

import assert from "node:assert/strict";
import { test } from "node:test";

import {
  inlineImageIds,
  textToHtml,
  toDraftHtml,
  toMailHtml,
  withoutStyles,
} from "../../../../crates/apps/console/ui/inbox/composer/mail/mail.js";

test("the body refers to inline images by ID, and has none that is still uploading", () => {
  const draft = toDraftHtml(
    '<div>data-cid="ff" <img src="blob:1" data-cid="ab12" alt="a.png"><img data-upload="1"></div>',
  );
  assert.deepEqual(inlineImageIds(draft), ["ab12"]);
  assert.equal(toMailHtml(draft), '<div>data-cid="ff" <img src="cid:ab12" alt="a.png"></div>');
  assert.equal(textToHtml(""), "");
});

test("pasted styles are renamed, and text that mentions one is not", () => {
  assert.equal(
    withoutStyles('<style>b{}</style><b style="color:red"> style=x</b>'),
    '<template>b{}</template><b data-style="color:red"> style=x</b>',
  );
});
