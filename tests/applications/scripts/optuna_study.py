# needs: optuna psycopg2-binary
"""One study: 10 trials alone, then 20 each by two processes."""

import subprocess
import sys

import optuna

optuna.logging.set_verbosity(optuna.logging.WARNING)
url = sys.argv[1].replace("postgresql://", "postgresql+psycopg2://")


def objective(trial):
    x = trial.suggest_float("x", -5, 5)
    trial.set_user_attr("shape", trial.suggest_categorical("shape", ["round", "flat"]))
    for step in range(2):
        trial.report(abs(x) + step, step)
    return (x - 2) ** 2


if sys.argv[2:] == ["worker"]:
    optuna.load_study(study_name="s", storage=url).optimize(objective, n_trials=20)
    sys.exit()
optuna.create_study(study_name="s", storage=url).optimize(objective, n_trials=10)
print("ok   alone", flush=True)
workers = [subprocess.Popen([sys.executable, __file__, sys.argv[1], "worker"]) for _ in range(2)]
assert [w.wait() for w in workers] == [0, 0]
study = optuna.load_study(study_name="s", storage=url)
assert [t.number for t in study.trials] == list(range(50)), [t.number for t in study.trials]
assert all(t.state.name == "COMPLETE" and len(t.intermediate_values) == 2 for t in study.trials)
assert study.best_value == min(t.value for t in study.trials)
optuna.delete_study(study_name="s", storage=url)
assert optuna.get_all_study_names(url) == []
