package deploy

import (
	"fmt"
	"os/exec"
	"strings"
	"testing"

	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
)

// checkUpgrades runs Helm against the real StatefulSet controller. There is no kubelet, so it sets the pods' status itself.
func checkUpgrades(t *testing.T, kubeconfig string) {
	need(t, "kube-controller-manager")
	home := t.TempDir()
	command := func(program string, args ...string) *exec.Cmd {
		cmd := exec.CommandContext(t.Context(), program, append(args, "--kubeconfig="+kubeconfig)...)
		cmd.Env = []string{"HOME=" + home}
		return cmd
	}
	controller := command("kube-controller-manager", "--controllers=statefulset", "--leader-elect=false", "--secure-port=0")
	must(t, controller.Start())
	t.Cleanup(func() { _ = controller.Wait() })

	helm := func(verb, values string) (string, error) {
		out, err := command("helm", verb, "up", "helm/seqsvr", "--set", "insecure=true,"+values).CombinedOutput()
		return string(out), err
	}
	succeeds := func(verb, values string) {
		t.Helper()
		if out, err := helm(verb, values); err != nil {
			t.Fatalf("helm %s with %s: %v\n%s", verb, values, err, out)
		}
	}
	setReady := func(pod, ready string) {
		patch := fmt.Sprintf(`{"status":{"phase":"Running","conditions":[{"type":"Ready","status":%q,"lastTransitionTime":"2020-01-01T00:00:00Z"}]}}`, ready)
		testenv.EventuallySucceeds(t, waitLimit, func() error {
			return command("kubectl", "patch", "pod", pod, "--subresource=status", "--patch", patch).Run()
		})
	}
	awaitImages := func(want string) {
		t.Helper()
		testenv.EventuallySucceeds(t, waitLimit, func() error {
			got := output(t, command("kubectl", "get", "pods", "--selector=app.kubernetes.io/instance=up", "--output=jsonpath={.items[*].spec.containers[0].image}"))
			if got = strings.ReplaceAll(got, "seqsvr:", ""); got != want {
				return fmt.Errorf("the pods have the versions %q, want %q", got, want)
			}
			return nil
		})
	}

	const opening = "exec up-0 -- seqctl reopen --new --yes"
	if notes, err := helm("install", "image.tag=1"); err != nil || !strings.Contains(notes, opening) {
		t.Fatalf("the notes must say how to open the cluster: %v\n%s", err, notes)
	}
	// Unlike helm template, a real installation can look at the namespace, and must not conclude that it is new.
	if release := output(t, command("helm", "get", "hooks", "up")) + output(t, command("helm", "get", "manifest", "up")); strings.Contains(release, "reopen") {
		t.Errorf("the installation opens the cluster by itself:\n%s", release)
	}
	setReady("up-0", "False")
	setReady("up-1", "True")
	setReady("up-2", "True")
	if out, err := helm("upgrade", "image.tag=2"); err == nil || !strings.Contains(out, "up-0 is not ready") {
		t.Fatalf("an upgrade while up-0 is down: %v\n%s", err, out)
	}
	if out, err := helm("upgrade", "image.tag=2,updateStrategy=OnDelete,pool.enabled=true"); err == nil || !strings.Contains(out, "full stop") {
		t.Fatalf("a change to separate tiers: %v\n%s", err, out)
	}
	awaitImages("1 1 1")

	succeeds("upgrade", "image.tag=2,updateStrategy=OnDelete")
	output(t, command("kubectl", "wait", "statefulset/up", "--for=jsonpath={.status.observedGeneration}=2", "--timeout=2m"))
	output(t, command("kubectl", "delete", "pod", "up-0", "--wait=false"))
	awaitImages("2 1 1")
	setReady("up-0", "True")

	// A rollout stops at a pod that never becomes ready. A later upgrade must still be able to
	// replace that pod.
	succeeds("upgrade", "image.tag=3")
	awaitImages("2 1 3")
	succeeds("upgrade", "image.tag=4")
	awaitImages("2 1 4")
}
