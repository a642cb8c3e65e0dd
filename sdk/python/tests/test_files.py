import os

import pytest

from postrider import App, Failure, Files, Paused, Sim


@pytest.mark.parametrize(
    ("name", "extension"),
    [
        ("Report.PDF", "pdf"),
        ("", "bin"),
        ("README", "bin"),
        ("../a.b/../c", "bin"),
        ("a.tar.gz", "gz"),
        ("a.pdf\n", "bin"),
    ],
)
def test_a_file_is_named_by_its_content(tmp_path, name, extension):
    files = Files(tmp_path / "new")
    reference = files.save(b"data", name)
    assert reference.endswith(f".{extension}") and reference == files.save(b"data", name) != files.save(b"other", name)
    assert Files(tmp_path / "new").read(reference) == b"data" and len(os.listdir(tmp_path / "new")) == 2


@pytest.mark.parametrize(
    "reference", ["", "secret.txt", "postrider-file:../secret.txt", f"postrider-file:{'0' * 64}.txt"]
)
def test_a_wrong_reference_is_a_failure(tmp_path, reference):
    (tmp_path / "secret.txt").write_text("secret")
    with pytest.raises(Failure) as raised:
        Files(tmp_path / "files").read(reference)
    assert (raised.value.code, raised.value.retry) == ("file_missing", False)


def test_a_failed_save_leaves_nothing(tmp_path, monkeypatch):
    def full(descriptor):
        raise OSError("no space left")

    monkeypatch.setattr(os, "fsync", full)
    with pytest.raises(OSError, match="no space"):
        Files(tmp_path).save(b"data")
    assert os.listdir(tmp_path) == []


def test_a_workflow_leaves_files_to_its_functions(tmp_path):
    app, files = App(), Files(tmp_path)

    @app.workflow
    async def size(ctx, reference: str):
        ctx.status(await ctx.run(lambda: len(files.read(reference))))
        await ctx.receive("read")
        files.read(reference)

    sim = Sim(app)
    sim.send("size", "r", "start", files.save(b"data"))
    assert sim.progress("r") == 4
    with pytest.raises(Paused, match="passes only references"):
        sim.send("size", "r", "read")
