#!/usr/bin/env bash
# A fake fuzzing engine for testing `run.sh`. It prints $OUTPUT instead of fuzzing, creates a failing
# input if $CRASH is set, and appends the name of each pack that it should write to the file $PACKED.
words="$*"
case "$words" in
*--pack=* | *--add=*) echo "${words##*--into=}" >>"$PACKED" ;;
*-max_total_time=*)
    printf '%s' "${OUTPUT:-}"
    found=${words##*-artifact_prefix=}
    [ -z "${CRASH:-}" ] || echo broken >"${found%% *}crash-1"
    ;;
esac
