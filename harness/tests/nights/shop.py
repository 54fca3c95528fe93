"""A test with two cases and two assertions. The file `build` beside it says what becomes of the second of each."""

import json
import os
import sys
from pathlib import Path

build = Path(__file__).with_name("build").read_text()
is_after = sys.argv[1] == "after"
with open(os.environ["ANTITHESIS_SDK_LOCAL_OUTPUT"], "a") as sdk:
    for message in ["it parses"] + ([] if build == "skips" else ["refunds balance"]):
        condition = not (is_after and build == "asserts" and message == "refunds balance")
        assertion = {"assert_type": "always", "must_hit": True, "hit": True, "message": message, "condition": condition}
        print(json.dumps({"antithesis_assert": assertion}), file=sdk)
end = {"skips": "<skipped/>", "fails": '<failure message="wrong balance"/>' if is_after else ""}.get(build, "")
Path(sys.argv[2]).write_text(f'<testsuite><testcase name="ping"/><testcase name="refund">{end}</testcase></testsuite>')
