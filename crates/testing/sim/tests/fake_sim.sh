#!/usr/bin/env bash
# A stub for `sim`, used to test the scripts. It simulates nothing, and each variable names a seed:
#   DIES   is killed by a signal.
#   HANGS  never finishes.
#   SICK   reports a violation even without a mutant.
#   FOUND  is the first seed that reports a violation with the mutant enabled.
[ "$1" != --mutants ] || { printf 'a-bug\t2\tan invariant\n' && exit; }
[ "$2" != "${DIES:-}" ] || kill -9 $$
[ "$2" != "${HANGS:-}" ] || exec tail -f /dev/null
violations=0
[ "$2" != "${SICK:-}" ] || violations=1
[[ $* != *"--mutant a-bug"* ]] || [ "$2" -lt "${FOUND:-1}" ] || violations=1
[ "$violations" -eq 0 ] || printf 'violation: %s\n' "a rule" "another"
[ "$violations" -eq 0 ] || echo "replay: sim --seed $2"
echo "seed $2 hours 0.100 violations $violations trace ab"
exit "$violations"
